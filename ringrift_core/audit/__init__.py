"""Audits untrusted machines: recomputes the decisions in their gauntlets and shards, and tests the differences.

Open first: repeated_searches.py.
"""
