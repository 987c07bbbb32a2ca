"""The voters as one node sees them: their status, its own replacement, state divergence and risks to the state.

Open first: monitor.py.
"""
