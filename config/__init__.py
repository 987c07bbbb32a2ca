"""Holds the YAML files. RingRift never imports this package, so a program may have its own `config`.

Open first: ringrift_core/config/settings_sections.py.
"""
