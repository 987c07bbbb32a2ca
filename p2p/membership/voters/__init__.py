"""The voters as one node sees them: their status, whether this one was replaced, and divergence of or risks to the
replicated state.

Open first: voter_status_monitor.py.
"""
