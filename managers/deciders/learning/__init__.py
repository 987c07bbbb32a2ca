"""Decisions of the learning loop: when to train, test, promote and roll back nets, and how large runs and nets are.

Open first: training_coordinator.py.
"""
