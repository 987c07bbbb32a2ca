"""Training across nodes: DiLoCo rounds, DDP groups and copies of runs. Open first: multi_node_run_coordinator.py."""
