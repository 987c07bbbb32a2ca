"""Nodes and jobs that the soak runs start: instrumented, with an easy gate, or with planted bugs.

Open first: easy_gate_node.py.
"""
