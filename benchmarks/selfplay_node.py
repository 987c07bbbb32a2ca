"""Runs a node like `ringrift-p2p`, but with the progress of its selfplay on standard output, for mesh_selfplay.py.

Usage: `python -m benchmarks.selfplay_node OPTIONS`. Only selfplay with a net is reported; all other output goes to
standard error.
"""

import os
from functools import wraps
from typing import Any

from benchmarks.selfplay_sides import progress_line
from managers.local_node import LocalNode
from managers.state.ports import JobMessage
from managers.state.records.jobs import Job
from p2p.cli.node import main


def listen(output: int) -> None:
    """Make every LocalNode of this process write its reports to the file descriptor `output`."""
    begin: Any = LocalNode.__init__

    @wraps(begin)
    def begun(self: LocalNode, *arguments: object, **named: object) -> None:
        begin(self, *arguments, **named)
        self.report_listeners.append(write)

    def write(job: Job, report: JobMessage) -> None:
        if (line := progress_line(job, report)) is not None:
            os.write(output, line)

    setattr(LocalNode, "__init__", begun)  # noqa: B010 - mypy refuses to assign to a function


if __name__ == "__main__":
    reports = os.dup(1)
    os.dup2(2, 1)
    listen(reports)
    main()
