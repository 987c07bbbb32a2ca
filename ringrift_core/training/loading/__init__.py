"""Turns the replay window into batches, in the trainer or in loaders. Open first: multiprocess_batch_feed.py."""
