"""The raft process: its main loop, its encrypted connections to other voters, and the pipe to the control process.

Open first: raft_process_loop.py.
"""
