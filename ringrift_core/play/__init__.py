"""Recorded games with their reviews and puzzles, lessons, and games between people and computer players.

`python -m ringrift_core.play` is the child process in which a node does all this: it handles one request per input
line. Open first: __main__.py, then annotated_replay.py.
"""
