"""A node as `python -m p2p` with an easy gate, and with bugs where they are planted.

`python -m tests.soak.programs.easy_gate_node OPTIONS`. RINGRIFT_PLANTED names planted bugs: twice (nodes complete each
job twice, and the state takes a completion of what has ended), acting (whoever is elected acts without having taken
office), dropped (what a node had when it was lost is forgotten), crashing (easy_gate_job.py), poor (the machine seems
to have too little memory for a training). RINGRIFT_PROMOTION_S are seconds by which each promotion comes later: as if
its gauntlet were read from a slow disk.
"""

import os
import sys
from collections.abc import Collection
from time import sleep
from typing import Any

from managers.deciders.learning.promotion_controller import PromotionController
from managers.machine import resource_monitor
from managers.state.cluster_state import CommandResult
from managers.state.commands import CommandPayload, Complete
from managers.state.leadership_claim import Leadership
from managers.state.proposer import Proposer
from managers.state.records import jobs as queue
from managers.state.records.jobs import Job, JobTable
from managers.state.records.members import LEADER
from managers.state.refusals import CommandRefused, RefusalCode
from p2p.cli.node import main
from p2p.node import orchestrator
from ringrift_core.system.resources import UsableMemory
from tests.soak.programs.easy_gate import ease
from tests.soak.programs.easy_gate_job import PLANTED

PROMOTION_S = "RINGRIFT_PROMOTION_S"
LITTLE = UsableMemory(total_bytes=2_000_000_000, free_bytes=400_000_000)  # enough for games by the heuristic
OWN_JOBS = (sys.executable, "-m", "tests.soak.programs.easy_gate_job")


def plant(bugs: Collection[str]) -> None:
    """Let this process have bugs."""
    if "twice" in bugs:
        setattr(queue, "require_assigned", lax)  # noqa: B010 - mypy refuses to assign to a function
        setattr(Proposer, "propose", twice(Proposer.propose))  # noqa: B010
    if "acting" in bugs:
        setattr(Leadership, "epoch", property(acting))  # noqa: B010
    if "dropped" in bugs:
        setattr(queue, "revoke_node_leases", dropping)  # noqa: B010
    if "poor" in bugs:
        setattr(resource_monitor, "usable_memory", lambda: LITTLE)  # noqa: B010


def lax(jobs: JobTable, job: str, _fence: int) -> Job:
    """A job, whoever has it and whether it has ended or not."""
    known = jobs.get(job)
    if known is None:
        raise CommandRefused(RefusalCode.UNKNOWN_JOB, job=job)
    return known


def twice(propose: Any) -> Any:
    """A proposer that has each completion written twice."""

    async def proposed(self: Proposer, body: CommandPayload) -> CommandResult:
        answer: CommandResult = await propose(self, body)
        return await propose(self, body) if isinstance(body, Complete) else answer

    return proposed


def acting(office: Any) -> int | None:
    """Whoever leads the consensus decides, in whatever epoch there is."""
    role = office._consensus.state.roles.get(LEADER)
    return None if office._consensus.leader_term is None or role is None else int(role.seq)


def dropping(jobs: JobTable, node: str, session: int, _reason: str, _now: float) -> tuple[JobTable, tuple[str, ...]]:
    """What a node had when it was lost is nobody's any more."""
    active = {name: it for name, it in jobs.active.items() if it.node != node or it.session >= session}
    return jobs.model_copy(update={"active": active}), ()


def slow(promotion_of: Any, seconds: float) -> Any:
    """A controller that takes so long for a promotion; it decides in a thread of its own."""

    def promotion(self: PromotionController, *asked: Any) -> Any:
        sleep(seconds)
        return promotion_of(self, *asked)

    return promotion


if __name__ == "__main__":
    ease()
    delay_s = float(os.environ.get(PROMOTION_S, "0"))
    setattr(PromotionController, "_decide_promotion", slow(PromotionController._decide_promotion, delay_s))  # noqa: B010
    plant(os.environ.get(PLANTED, "").split(","))
    setattr(orchestrator, "job_command", lambda _settings: OWN_JOBS)  # noqa: B010
    main()
