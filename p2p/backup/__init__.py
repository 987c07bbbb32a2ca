"""Writes, verifies and restores backups of a cluster's state, nets, results and games (docs/formats/backup.md).

Open first: writer.py, then restore.py.
"""
