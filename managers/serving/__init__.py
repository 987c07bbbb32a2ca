"""Runs and calls the child processes that compute moves and play with people. Open first: move_workers.py."""
