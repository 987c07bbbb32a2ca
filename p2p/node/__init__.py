"""Builds a node from the managers, the consensus, the file exchange and the HTTP server, and runs it.

Open first: orchestrator.py.
"""

from config.released_names import released_names

__getattr__ = released_names(__name__)
