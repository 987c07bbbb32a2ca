"""Trains candidate nets on shards of selfplay games. A run reads one fixed window and can be resumed exactly.

Open first: trainer.py. replay_window/ selects and validates the shards, loading/ turns their samples into batches of
tensors, and run_files/ has the files of a run.
"""
