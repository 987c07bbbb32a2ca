"""One node: its HTTP server, consensus, file exchange and membership, and the command lines.

Only `ringrift` imports it. Open first: node/orchestrator.py, cli/main.py.
"""

import ringrift_core  # noqa: F401 - installs the import hooks
