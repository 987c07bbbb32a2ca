"""Settings. Open first: sections.py."""
