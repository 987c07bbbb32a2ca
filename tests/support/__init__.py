"""Code that several test suites share: builders of test data, nodes to test against, and stand-ins for the system.

Open first: builders/cluster_state.py.
"""
