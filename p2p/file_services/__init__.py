"""Assembles a node's file services from p2p/exchange and p2p/training, and moves the inputs and logs of its jobs.

Open first: file_exchange.py.
"""
