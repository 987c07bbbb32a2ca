"""Long measurements with real nodes that no make target runs; each file's docstring has its command line.

Open first: many_nodes.py.
"""
