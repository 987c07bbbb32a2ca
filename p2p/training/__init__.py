"""Training across nodes: the DiLoCo rounds and DDP groups of a shared run, and the copies from which a run resumes on
another node.

Open first: shared_runs.py.
"""
