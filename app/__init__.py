"""The import paths of the original AI service, such as `app.coordination.event_router`.

This package exists only in a checkout and holds no logic. Open first: p2p/client/documented.py, which lists the names.
"""

from p2p.client.module_aliases import install_alias_import_hook

install_alias_import_hook(__name__)
