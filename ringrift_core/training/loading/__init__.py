"""Turns the replay window into batches of tensors, in the training process or in loader processes beside it.

Open first: multiprocess_batch_feed.py.
"""
