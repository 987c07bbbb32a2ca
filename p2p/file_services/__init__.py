"""Assembles a node's file services, and moves the inputs and logs of its jobs. Open first: file_exchange.py."""
