"""The state's records, one file per subject, each with the pure functions that change it. Open first: jobs.py."""
