"""The games of audited guests, which count at once and never pass through the cluster's own nodes.

Open first: policy.py, which names these guests. guest_shards.py lists and fetches their shards, guest_replicator.py
has them copied, and coordinator.py has auditor.py check them, as managers/deciders/audit/schedule.py decides.
"""
