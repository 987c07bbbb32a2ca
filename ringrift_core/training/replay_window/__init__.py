"""Selects and validates the shards of selfplay games that a training run reads. Open first: window_builder.py."""
