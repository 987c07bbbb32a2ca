"""Experiments as users see them: requests, their plans, and reports with a verdict. Pure. Open first: planner.py.

state/records/experiments.py stores them, and deciders/scheduling/experiment_trials.py queues their trials.
"""
