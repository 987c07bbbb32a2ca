"""Training across nodes: DiLoCo rounds, DDP groups, and the copies from which a run resumes on another node.

Open first: shared_runs.py.
"""
