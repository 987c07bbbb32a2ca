"""Reasons for skipping a test, each with the command that enables it; and the list at the end of a run."""

import os
from collections import Counter, defaultdict

import pytest

from tests.property import SCALE

SYSTEM_PACKAGES = "sudo make system-packages"
NPM_TOOLS = "make tools (needs Node.js and npm)"
DEBIAN_TOOLS = "make tools (needs Debian or Ubuntu)"
CONDA_TOOLS = "make tools (needs micromamba)"
NEEDS_ROOT = "needs root on Linux. To enable: sudo make test"


def skip_missing(program, command=SYSTEM_PACKAGES):
    """Skip the test because a program is not installed. CI installs everything, so there it fails."""
    (pytest.fail if os.environ.get("CI") == "true" else pytest.skip)(f"{program} is not here. To enable: {command}")


def slow(reason, scale=10):
    """A mark for tests that run only from this RINGRIFT_TEST_SCALE up."""
    command = f"RINGRIFT_TEST_SCALE={scale} .venv/bin/pytest FILE"
    return pytest.mark.skipif(scale > SCALE, reason=f"slow: {reason}. To enable: {command}")


def summarize_skips(reports):
    """Lines that list the files with skipped tests under each reason."""
    files = defaultdict(Counter)
    for report in reports:
        _, _, reason = report.longrepr
        files[reason.removeprefix("Skipped: ")][report.nodeid.partition("::")[0]] += 1
    for reason, counts in sorted(files.items()):
        yield reason
        yield from (f"{count:6} in {name}" for name, count in sorted(counts.items()))
