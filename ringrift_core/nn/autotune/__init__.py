"""Measures and caches a net's fastest precision, batch size and compilation. Open first: inference_settings.py."""
