"""Compares this version with a recording of its documented interface, and runs it on the data of every release.

tests/released/README.md says how to add a step and to record. Open first: `scenario/stored.py`.
"""
