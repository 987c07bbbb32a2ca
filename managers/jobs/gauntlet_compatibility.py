"""GauntletCompatibility: fits first gauntlets to a cluster that is being upgraded (docs/design/upgrades.md).

Earlier releases cannot read a result with ablations. As leaders, they would also give parts of those matchups to nodes
that cannot play them.
"""

import logging
from collections.abc import Awaitable, Callable

from managers.state.records.jobs import Job
from managers.state.schema import NO_NET_SCHEMA
from ringrift_core.jobs.spec import GauntletSpec

logger = logging.getLogger(__name__)


class GauntletCompatibility:
    """Adapts this node's gauntlets to its leader; a node of a cluster sets `leader_lacks_schema`."""

    def __init__(self) -> None:
        self.leader_lacks_schema: Callable[[int], Awaitable[bool]] | None = None

    async def adapt_spec(self, job: Job, spec: GauntletSpec, schema: int) -> GauntletSpec:
        """Store the ablations only in a finalized cluster, and do not play them under an older leader."""
        spec = spec.model_copy(update={"store_ablations": schema >= NO_NET_SCHEMA})
        if spec.champion is not None or not await self._is_leader_too_old():
            return spec
        logger.warning(
            "%s is skipping the test against the search without a net, because the leader runs an earlier release; "
            "upgrade RingRift there",
            job.id,
        )
        return spec.model_copy(update={"no_net_baseline": False})

    async def _is_leader_too_old(self) -> bool:
        return self.leader_lacks_schema is not None and await self.leader_lacks_schema(NO_NET_SCHEMA)
