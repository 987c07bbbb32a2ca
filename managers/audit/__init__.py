"""Checks what untrusted machines report: their gauntlets, shards and trained nets.

The pure rules of trust are in deciders/audit. Open first: gauntlet_verifier.py.
"""
