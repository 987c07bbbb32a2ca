"""`ringrift serve`: a server that handles requests for moves and nothing else; it is not a member of any cluster.

It takes its champions from a folder, which it can keep up to date from a node (docs/guide/serve.md). The handlers are
those of nodes (p2p/api/public/moves.py) and of the web game (web_game.py). Open first:
move_server.py.
"""
