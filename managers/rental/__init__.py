"""Rented machines: how many there should be, each one's life cycle, and what they cost.

Apart from the files of the ledger and of past spending, everything here is pure: the service in p2p/rental calls the
providers. Open first: provider.py, ledger_updates.py.
"""
