"""Reads the settings files of the original AI service: maps their names to ours, reports what is ignored, and converts
the files.

Open first: yaml_settings.py.
"""
