"""Experiments as users see them: requests, their plans, and reports with a verdict. Pure. Open first: planner.py.

The state keeps them (managers/state/records/experiments.py), and a decider queues their trials
(managers/deciders/scheduling/experiment_trials.py).
"""
