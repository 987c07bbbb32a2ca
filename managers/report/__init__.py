"""Builds what a node shows to people and scripts: `/status` and the rows of its lists.

Reads the state and the other managers and changes nothing. Open first: status_records.py, node_status.py.
"""
