"""Experiments as users see them: requests, plans and reports. Pure. Open first: planner.py.

state/records/experiments.py stores them, and deciders/scheduling/trial_scheduler.py queues their trials.
"""
