"""Plays matches between fixed agents in blocks of rotated seats, stores them, and compares the players by them.

Open first: runner.py.
"""
