"""NET_RETENTION: deletes nets that are no longer needed, so that a node can train for months.

Every training makes a net, and every node that plays with it fetches it. What became of it stays in the state.
"""

import asyncio
import logging
from collections.abc import Iterator
from functools import partial

from managers.local_node import LocalNode
from managers.runtime.every import periodic
from managers.state.cluster_state import ClusterState
from managers.state.learners import Learner, NetStatus
from managers.state.tasks import nets_of
from p2p.exchange.retention import GB, lacking_bytes
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import ModelRegistry, Stage

LOOK_S = 600.0
NEWEST = 20  # nets of a configuration that stay, whatever became of them
AWAITED = {NetStatus.CANDIDATE, NetStatus.PASSED}

logger = logging.getLogger(__name__)


class NetRetention:
    """Keeps the nets of one node within their quota."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._registry = ModelRegistry(node.folder.models)
        delete = partial(asyncio.to_thread, self.delete_unneeded)
        self.service = periodic("NET_RETENTION", LOOK_S, delete, timeout_s=LOOK_S)

    def delete_unneeded(self) -> int:
        """Delete the oldest nets beyond the quota, all of them if the disk is nearly full; return how many."""
        state = self._node.state
        unneeded = unneeded_nets(state)
        versions = (it for game in state.learners for it in self._registry.versions(ConfigKey.parse(game)))
        old = (it for it in versions if it.sha256 in unneeded and it.stage is not Stage.PRODUCTION)
        found = sorted(old, key=lambda it: it.registered_at)
        left, deleted = sum(it.size_bytes for it in found), 0
        quota = 0 if lacking_bytes(self._node) > 0 else int(self._node.settings.exchange.nets_gb * GB)
        for version in found:
            if left <= quota:
                break
            left -= version.size_bytes
            deleted += self._registry.remove(version.sha256)
        if deleted:
            logger.info("NET_RETENTION: deleted %d old nets that are no longer needed", deleted)
        return deleted


def unneeded_nets(state: ClusterState) -> frozenset[str]:
    """Return the nets that neither play, wait for a verdict, were champion, nor belong to a job. Pure.

    Nets that the state does not know are none of them: a person may have put them there.
    """
    named = {sha256 for job in state.jobs.active.values() for sha256 in nets_of(job.task)}
    old = {sha256 for learner in state.learners.values() for sha256 in _decided(learner)}
    return frozenset(old - named)


def _decided(learner: Learner) -> Iterator[str]:
    needed = {learner.current, learner.player, *(reign.sha256 for reign in learner.reigns)}
    for net in list(learner.nets.values())[:-NEWEST]:
        if net.status not in AWAITED and net.sha256 not in needed:
            yield net.sha256
