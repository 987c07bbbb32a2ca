"""Code that several test suites share: builders of test data, nodes to test against, and fakes of the system.

Open first: builders/cluster_state.py.
"""
