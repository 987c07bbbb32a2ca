"""The Raft algorithm for one voter: PySyncObj driven by ticks, with elections, the durable log, snapshots and wire
messages. Opens no socket and reads no clock of its own.

Open first: node.py.
"""
