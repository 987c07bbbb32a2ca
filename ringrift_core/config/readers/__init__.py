"""Readers for the files that people write: plain text, YAML with line numbers, `node.conf` and the list of SSH hosts.

Open first: strict_yaml.py.
"""
