"""Runs a cluster of several nodes on this machine, for `ringrift-p2p up`. Open first: `node_launch_plan.py`, then `runner.py`.

This package has no consensus and no replicated state: it starts ordinary node processes and watches them.
"""
