"""Compiled code that turns samples into batches, on a CPU or a GPU. Open first: batches.py."""
