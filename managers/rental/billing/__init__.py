"""Corrects the ledger with what providers report: their bills, and the time on their clocks. Pure.

Open first: bills.py.
"""
