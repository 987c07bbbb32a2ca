"""Renting machines: adapters for the providers, and the service that does what managers/rental decides.

Open first: renter.py, providers/vast.py.
"""
