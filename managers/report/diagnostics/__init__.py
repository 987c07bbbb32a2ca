"""Finds what is wrong with a cluster, and turns it into advice, incidents and notifications; pure.

Open first: problems.py.
"""
