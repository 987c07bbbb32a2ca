"""Turns the replay window into batches of tensors, in the training process or in loader processes beside it.

Open first: batch_feed.py.
"""
