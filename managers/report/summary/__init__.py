"""Builds the summary of a period: what got stronger, what it cost, and what to do next (docs/guide/dashboard.md).

Everything here is pure. The dashboard, `status`, `report` and notifications only lay out its figures and sentences.
Open first: records.py, builder.py.
"""
