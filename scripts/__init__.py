"""The scripts of the original AI service, as aliases of our commands, and the import path `scripts.p2p.managers`.

This package exists only in a checkout and holds no logic. Open first: p2p/client/documented.py, which lists the names.
"""

from p2p.client.module_aliases import install_alias_import_hook

install_alias_import_hook(__name__)
