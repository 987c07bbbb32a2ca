"""The killer: `python -m tests.killer KIND FOLDER [--seed S] [--planted BUG]` ends a kind of victim with kill -9.

It prints a line of JSON per kill and a last one with all faults; the exit code is 1 if there are any. A planted bug
shows that the checks can fail. Each kind is a module here with `options(parser)` and `run(asked)`, which returns the
figures and the `faults` of the last line; `KIND --help` lists its options.
"""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

from tests.tidy import ROOT

KINDS = {
    "loop": "one node that learns, or one of its jobs",
    "cluster": "the leader, a worker or all nodes of a cluster that learns",
    "voters": "all three Raft processes at once",
    "launcher": "a process that is starting a job, at each step",
    "registry": "a process that changes the registry, at each access to the disk",
}

Line = dict[str, Any]


def say(line: Line) -> None:
    """Print one line of the output."""
    print(json.dumps(line), flush=True)


def killed(kind: str, folder: Path, *options: str) -> tuple[list[Line], Line]:
    """Run the killer for a test; returns the lines of its kills, and the last one."""
    command = [sys.executable, "-m", "tests.killer", kind, str(folder), *options]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=280, check=False)
    lines = [json.loads(line) for line in done.stdout.splitlines()]
    assert [line.get("kind") for line in lines[-1:]] == [kind], done.stdout + done.stderr
    assert done.returncode == bool(lines[-1]["faults"]), done.stderr
    return lines[:-1], lines[-1]
