"""Clients for the APIs of GPU clouds (Vast.ai and Runpod), their keys, rate limits and retries.

Open first: vast.py.
"""
