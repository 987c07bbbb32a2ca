"""Measures and caches the precision, batch size and compilation with which a net runs fastest on this machine.

Open first: inference_settings.py.
"""
