"""Holds the YAML files, and forwards the imports of earlier releases, such as `config.loading`.

RingRift itself never imports this package, so a program may have its own `config`.
Open first: ringrift_core/config/settings_sections.py.
"""

from ringrift_core.released_names import install_released_names

install_released_names("config")
