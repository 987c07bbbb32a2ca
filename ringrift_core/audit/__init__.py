"""Audits untrusted machines: recomputes the decisions in their gauntlets and shards, and tests the differences.

For shards, repeated_searches.py searches positions again, and cheat_detection.py decides from the resulting counts. For
gauntlets, gauntlet.py checks that the requested games were played, and match_moves.py recomputes their decisions.
reader.py is the child process in which a node replays and audits shards.

Open first: repeated_searches.py.
"""
