"""Plays matches between fixed agents in blocks of rotated seats, stores them, and compares the players by them.

Open first: batched_match_runner.py.
"""
