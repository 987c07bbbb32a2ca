"""Copies of what a cluster has learned, and new clusters that begin with them (docs/formats/backup.md).

Open first: writer.py, restore.py.
"""
