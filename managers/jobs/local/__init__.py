"""Starts jobs as child processes, reads their output, and finds those left by a crash. Open first: launcher.py."""
