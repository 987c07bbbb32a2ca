"""The adapter for the RingRift web game: the protocol of its AI service, on our engine (docs/guide/web-game.md).

The server process uses messages.py, ladder.py, orders.py and responses.py, which load no kernels; the other modules run
in workers. p2p/serve/web_game_api.py connects them to HTTP. Open first: messages.py, then tasks.py.
"""
