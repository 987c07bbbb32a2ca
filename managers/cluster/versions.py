"""The versions that this node runs, as it reports them to others."""

import platform

from managers.cluster.machine_records import NodeVersions
from ringrift_core.config.version import full_version
from ringrift_core.game.rules_digest import RULES_DIGEST

PROTOCOL = 2  # what nodes say to each other
PROTOCOL_OLDEST = 2  # that is still understood


OWN_VERSIONS = NodeVersions(
    ringrift=full_version(), protocol=PROTOCOL, rules=RULES_DIGEST, python=platform.python_version()
)
