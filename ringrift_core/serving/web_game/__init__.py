"""The adapter for the RingRift web game: the protocol of its AI service, on our engine (docs/guide/web-game.md).

The server process uses request_schemas.py, difficulty_ladder.py, worker_protocol.py and responses.py, which load no
kernels; the rest runs in workers. p2p/serve/web_game.py connects them to HTTP.
Open first: request_schemas.py, worker_tasks.py.
"""
