"""Runs jobs as child processes on this machine: starts them, reads their output, and finds those left by a crash.

Open first: launcher.py.
"""
