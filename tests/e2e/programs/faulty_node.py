"""A node that is not as it should be: `python -m tests.e2e.programs.faulty_node` with its options.

ODD_RULES: it plays by other rules.
The rest is the shipped node.
"""

import os
import sys

from managers.cluster import hardware_reports
from p2p.cli.node import main

if __name__ == "__main__":
    changes = {
        "rules": os.environ.get("ODD_RULES"),
    }
    odd = hardware_reports.OWN_VERSIONS.model_copy(
        update={name: value for name, value in changes.items() if value is not None}
    )
    true = hardware_reports.OWN_VERSIONS
    for module in list(sys.modules.values()):  # all that import it tell the same
        if getattr(module, "OWN_VERSIONS", None) is true:
            setattr(module, "OWN_VERSIONS", odd)  # noqa: B010 - mypy knows no such attribute
    main()
