"""Moves one file between nodes: serves blobs, downloads and verifies chunks, relays nets, and limits bandwidth.

Open first: fetcher.py.
"""
