"""Trains candidate nets on shards of selfplay games. A run reads one fixed window and can be resumed exactly.

1. replay_window/ selects and validates the recent shards that a run trains on.

2. loading/ replays them in blocks, draws samples, and turns those into batches of tensors with kernels/.

3. trainer.py makes one optimiser step per batch, on the losses in losses.py; on a GPU through step_graph.py.

run_files/ has the files of a run. The loop around these steps is in ringrift_core/jobs/training.py.

Open first: trainer.py.
"""
