"""The games of audited guests, which count at once and never pass through the cluster's own nodes.

Start with policy.py: which guests these are. guest_shards.py lists and fetches their shards, guest_replicator.py has
them copied, and coordinator.py has auditor.py check them. The decisions are in managers/deciders/audit_schedule.py.
"""
