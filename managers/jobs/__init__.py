"""Runs the jobs of this node as child processes and grants them its GPUs.

Starts jobs, reads their reports, stops those that hang, and finds their processes again after the node was killed.
Open first: job_manager.py, local/launcher.py.
"""
