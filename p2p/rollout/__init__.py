"""Installs and upgrades the nodes of a cluster over SSH: one first, then groups, the leader last, with rollback.

Open first: rolling_upgrade.py. On each machine `deploy/release.sh` does the work.
"""
