"""Settings: typed, read once and passed down. No other package reads environment variables or YAML settings.

`load_settings()` in loading.py returns `Settings` (schema.py, settings_sections.py) with the source of every value.
environment.py has what is needed earlier, such as the kernel cache folder. readers/ parses files, and compat/ maps
those of the original AI service. Imports nothing else of RingRift. Open first: settings_sections.py.
"""
