"""A node as `python -m p2p` whose jobs also leave what they have done in files, of which each life has its own.

`python -m tests.soak.programs.counting_node OPTIONS`, with RINGRIFT_COUNTS as the folder of the files; `--job
SPEC_FILE` is one of its jobs. What a node says of its jobs ends with them, and games end in waves: the files hold
decisions and stay.
"""

import json
import os
import sys
from collections.abc import Mapping
from pathlib import Path

from managers.jobs.local import launcher
from p2p.cli.node import main as node_main
from ringrift_core.jobs import __main__ as job
from ringrift_core.jobs.runtime.lifecycle import JobControl

COUNTS = "RINGRIFT_COUNTS"
JOB = "--job"
COUNTED = ("games", "decisions")


class CountingReporter(JobControl):
    """The reports of a job, the latest counts in a file."""

    def emit(self, report: dict[str, object]) -> None:
        """Write the counts, then the report."""
        if report["event"] in {"progress", "done"}:
            path = Path(os.environ[COUNTS]) / f"{os.getpid()}.json"
            unfinished = path.with_suffix(".unfinished")
            unfinished.write_text(json.dumps({name: report[name] for name in COUNTED}))
            unfinished.replace(path)
        super().emit(report)


def counts_in(folder: Path) -> Mapping[str, Mapping[str, int]]:
    """What each job that ever ran has done, by its file."""
    return {path.name: json.loads(path.read_bytes()) for path in folder.glob("*.json")}


if __name__ == "__main__":
    if sys.argv[1] == JOB:
        del sys.argv[1]
        setattr(job, "JobControl", CountingReporter)  # noqa: B010 - mypy refuses to assign to a type
        sys.exit(job.main())
    launcher.JOB_COMMAND = (sys.executable, "-m", "tests.soak.programs.counting_node", JOB)
    node_main()
