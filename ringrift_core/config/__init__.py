"""Settings: typed, read once and passed down. No other package reads environment variables or YAML settings.

`load()` in loading.py returns `Settings` (schema.py, sections.py) with the source of every value. environment.py has
what is needed before settings are loaded, such as the cache folder for kernels. Imports nothing else of RingRift.
Open first: sections.py.
"""
