"""The games of guests. Those of audited guests count at once and never pass through the cluster's own nodes.

Open first: audit_policy.py, which names the audited guests. shard_source.py lists and fetches
their shards, guest_replicator.py has them copied, and audit_dispatcher.py has auditor.py check them.
verifying_fetcher.py checks the shards of other guests on download. managers/audit/schedule.py
decides when audits run.
"""
