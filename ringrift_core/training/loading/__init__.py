"""Turns the replay window into batches, in the trainer or in loaders. Open first: batch_feed.py."""
