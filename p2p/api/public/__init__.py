"""Handlers of the routes for viewers and players: status, events, jobs, logs, nodes, nets, games and moves.

Open first: status.py.
"""
