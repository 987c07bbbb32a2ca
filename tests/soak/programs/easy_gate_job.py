"""`python -m tests.soak.programs.easy_gate_job SPEC_FILE`: a job of easy_gate_node.py, with its easy gate.

Selfplay gives way to the other jobs: cores stay busy, and what comes after it comes soon. With the planted bug
`crashing` every training fails.
"""

import json
import os
import sys
from pathlib import Path

from ringrift_core.jobs.__main__ import main
from tests.soak.programs.easy_gate import ease

PLANTED = "RINGRIFT_PLANTED"  # names of planted bugs
NICER = 9  # than other jobs: about an eighth of their share

if __name__ == "__main__":
    ease()
    kind = json.loads(Path(sys.argv[1]).read_bytes())["kind"]
    if kind == "selfplay":
        os.nice(NICER)
    if kind == "training" and "crashing" in os.environ.get(PLANTED, ""):
        sys.exit("planted crash")
    sys.exit(main())
