"""Decisions about machines that are not fully trusted: who may do which jobs, who audits whom, and what is
implausible. Pure.

Open first: trust.py.
"""
