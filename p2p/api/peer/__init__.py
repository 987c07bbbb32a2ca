"""Handlers of the routes that nodes call on each other: joining, heartbeats, consensus, files and shared training.

Open first: joining.py.
"""
