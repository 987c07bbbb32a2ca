"""The durable log of commands, and the consensus of a single-node cluster that uses it.

Commands are plain bytes here; only the state machine knows their meaning. Open first: local_consensus.py,
durable_log.py.
"""
