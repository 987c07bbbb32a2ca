"""Reports on learning: lists and lineage of nets, learning curves, and when the next champion is expected.

Open first: next_champion_eta.py.
"""
