"""Turns the replay window into batches on the device that trains. Open first: batch_feed.py."""
