"""Writes, verifies and restores a cluster's backups (docs/formats/backup.md). Open first: writer.py."""
