"""The records that make up the replicated state, one file per subject, each with the pure functions that change it.

Open first: jobs.py.
"""
