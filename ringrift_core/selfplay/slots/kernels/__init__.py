"""The selfplay loop as kernels, for CPUs and for CUDA: openings, opponents, playout caps, searches and records.

Open first: game_loop.py.
"""
