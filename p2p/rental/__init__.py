"""Renting machines: adapters for the providers, and the service that does what managers/rental decides.

Open first: rent_and_destroy_machines.py, providers/vast.py.
"""
