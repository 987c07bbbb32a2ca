"""A node that reports on standard error how fast it writes and plays, for measurements/broadcast_load.py.

While it leads, it writes to the replicated state all the time, once there is a champion. Each line is a
JSON object, with the monotonic time `at`.
"""

import asyncio
import json
import os
import sys
from functools import wraps
from time import monotonic
from typing import Any

from managers.local_node import LocalNode
from managers.state.commands import TakeRole
from managers.state.ports import JobMessage
from managers.state.records.jobs import Job
from p2p.cli.node import main

PAUSE_S = 0.02  # between two writes
ROLE = "BENCHMARK"


def tell(event: str, **more: object) -> None:
    """Write a line that the measuring process reads."""
    line = json.dumps({"event": event, "at": monotonic(), **more})
    os.write(sys.stderr.fileno(), f"{line}\n".encode())  # at once, or other lines get in between


def on_report(job: Job, report: JobMessage) -> None:
    """Tell how many decisions a selfplay job has made."""
    if job.kind == "selfplay" and report.get("event") == "progress":
        tell("played", job=job.id, decisions=report["decisions"])


async def write(node: LocalNode) -> None:
    """Write for ever while this node leads."""
    claim = TakeRole(role=ROLE, node=node.name, session=node.session, lease_s=1.0)
    while True:
        await asyncio.sleep(PAUSE_S)
        if node.is_leader and any(learner.champion for learner in node.consensus.state.learners.values()):
            began = monotonic()
            await node.proposer(ROLE).propose(claim)
            tell("written", ms=1000 * (monotonic() - began))


def listen() -> None:
    """Patch LocalNode so that each node in this process reports its selfplay progress and write latencies."""
    begin: Any = LocalNode.__init__
    tasks = set[asyncio.Task[None]]()  # the loop itself keeps no reference

    @wraps(begin)
    def begun(self: LocalNode, *arguments: object, **named: object) -> None:
        begin(self, *arguments, **named)
        self.report_listeners.append(on_report)
        tasks.add(asyncio.get_running_loop().create_task(write(self)))

    setattr(LocalNode, "__init__", begun)  # noqa: B010 - mypy refuses to assign to a function


if __name__ == "__main__":
    listen()
    main()
