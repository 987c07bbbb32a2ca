"""Experiments as users see them: requests, plans and reports. Pure. Open first: cost_and_size_planner.py.

state/records/experiments.py stores them, and deciders/scheduling/experiment_trial_scheduler.py queues their trials.
"""
