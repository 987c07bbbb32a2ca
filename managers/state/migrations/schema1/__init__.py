"""State schema 1, which releases up to 0.3.0 use and which encodes several facts in other fields.

`upgrade_*` moves those facts to typed fields, and `downgrade_*` moves them back. Stored logs are replayed through
`upgrade_*`, so it must accept all that schema 1 allows, and its results must never change. Open first: conversion.py.
"""
