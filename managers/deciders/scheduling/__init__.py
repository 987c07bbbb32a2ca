"""Decides what fills the queue, which node gets each job, and when it is taken back. Open first: job_dispatcher.py."""
