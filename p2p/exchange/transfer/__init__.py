"""Serves, downloads, verifies and relays single files, within bandwidth limits. Open first: fetcher.py."""
