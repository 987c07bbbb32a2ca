"""GauntletCompatibility: keeps the results of first gauntlets readable for the leader (docs/design/upgrades.md).

A leader of an earlier release discards a result that has the matchup against the search without a net. It would never
promote the candidate, and would quarantine a guest for withholding the games.
"""

import logging
from collections.abc import Awaitable, Callable

from managers.deciders.scheduling.release_requirements import NO_NET_SCHEMA
from managers.state.ports import JobMessage
from managers.state.records.jobs import Job
from ringrift_core.evaluation.gate.required_win_rates import OpponentRole
from ringrift_core.jobs.spec import GauntletSpec

UNREADABLE_RESULT = "the leader runs an earlier release that cannot read this result, so the gauntlet will be repeated"

logger = logging.getLogger(__name__)


class GauntletCompatibility:
    """Adapts this node's gauntlets to its leader; a node of a cluster sets `leader_lacks_schema`."""

    def __init__(self) -> None:
        self.leader_lacks_schema: Callable[[int], Awaitable[bool]] | None = None

    async def adapt_spec(self, job: Job, spec: GauntletSpec) -> GauntletSpec:
        """Leave out the matchup without a net if the leader is known not to read it."""
        if spec.champion is not None or not await self._is_leader_too_old():
            return spec
        logger.warning(
            "%s is skipping the test against the search without a net, because the leader runs an earlier release; "
            "upgrade RingRift there",
            job.id,
        )
        return spec.model_copy(update={"no_net_baseline": False})

    async def must_repeat(self, done: JobMessage | None) -> bool:
        """Whether a job's final report is of no use to the leader, which may have changed since the job began."""
        return done is not None and _has_no_net_matchup(done) and await self._is_leader_too_old()

    async def _is_leader_too_old(self) -> bool:
        return self.leader_lacks_schema is not None and await self.leader_lacks_schema(NO_NET_SCHEMA)


def _has_no_net_matchup(done: JobMessage) -> bool:
    matchups = done.get("rows")
    if not isinstance(matchups, list):
        return False
    return any(isinstance(matchup, dict) and matchup.get("opponent") == OpponentRole.NO_NET for matchup in matchups)
