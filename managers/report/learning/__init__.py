"""Reports on learning: lists and lineage of nets, learning curves, and when the next champion is expected.

Open first: champion_eta.py.
"""
