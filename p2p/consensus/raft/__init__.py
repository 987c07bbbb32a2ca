"""The Raft algorithm for one voter: elections, the durable log, snapshots and wire messages.

It is PySyncObj, driven by ticks. This package opens no socket and reads no clock of its own.

Open first: node.py.
"""
