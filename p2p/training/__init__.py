"""Training across nodes: DiLoCo rounds, DDP groups and copies of runs. Open first: shared_runs.py."""
