"""Training across nodes: DiLoCo rounds, DDP groups, and the copies from which a run resumes on another node.

Open first: multi_node_run_coordinator.py.
"""
