"""Programs that tests/get_promtool.sh fetches."""

import shutil
import sys
from pathlib import Path

from tests.support.system.skips import DEBIAN_TOOLS, skip_missing


def require_program(name: str) -> str:
    """The path of promtool or prometheus; without it the test fails in CI, and is skipped elsewhere."""
    found = shutil.which(name, path=str(Path(sys.executable).parent)) or shutil.which(name)
    if found is None:
        skip_missing(name, DEBIAN_TOOLS)
    return found
