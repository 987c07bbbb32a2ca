"""`python -m tests.e2e.programs.faulty_command FILE MODULE ...`: runs a module, unless FILE says to fail or to hang.

For a job, its kind is appended to the name of the file.
"""

import json
import runpy
import sys
import time
from pathlib import Path

if __name__ == "__main__":
    name = sys.argv.pop(1)
    module = sys.argv.pop(1)
    if module == "ringrift_core.jobs":
        name += json.loads(Path(sys.argv[-1]).read_text())["kind"]
    fault = Path(name)
    if fault.exists():
        fault.with_suffix(".hit").touch()
        if fault.read_text() == "error":
            sys.exit("error: planted")
    while fault.exists():
        time.sleep(0.2)
    runpy.run_module(module, run_name="__main__")
