"""The adapter for the RingRift web game: the protocol of its AI service, on our engine (docs/guide/web-game.md).

The server process uses messages.py, difficulty_ladder.py, worker_protocol.py and responses.py, which load no kernels;
the rest runs in workers. p2p/serve/web_game_api.py connects them to HTTP. Open first: messages.py, worker_tasks.py.
"""
