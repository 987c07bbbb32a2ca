"""Trains candidate nets on shards of selfplay games. A run reads one fixed window and can be resumed exactly.

Open first: trainer.py. replay_window/shard_selector.py chooses the shards, replay_window/window.py checks them, loading/sample_stream.py orders their rows,
loading/batch_builder.py turns them into tensors, and loading/batch_feed.py has other processes do this.
"""
