"""The raft process: its main loop, its encrypted connections to other voters, and the pipe to the control process.

Open first: main_loop.py.
"""
