"""Malformed bytes and extreme field values for the decoders and handlers, and a leader in memory that receives them.

Open first: hostile_bytes.py.
"""
