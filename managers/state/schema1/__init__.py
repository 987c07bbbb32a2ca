"""Compatibility with state schema 1, which releases up to 0.3.0 use and which encodes several facts in other fields.

Only versioned_codec.py may import this package. `upgrade_*` moves those facts to typed fields, `downgrade_*` moves them
back. Every later release replays stored logs through `upgrade_*`, so it must accept all that schema 1 allows and its
results must never change. Open first: conversion.py.
"""
