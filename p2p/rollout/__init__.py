"""Installs and upgrades the nodes of a cluster over SSH.

Open first: cluster_upgrade.py. On each machine `deploy/release.sh` does the work.
"""
