"""Runs a cluster of several nodes on this machine, for `ringrift-p2p up`. Open first: launch_plan.py.

This package has no consensus and no replicated state: runner.py starts ordinary node processes and watches them.
"""
