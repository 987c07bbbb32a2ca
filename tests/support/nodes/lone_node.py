"""The managers of a node that has no other nodes to exchange files or to gossip with."""

from types import SimpleNamespace
from typing import Any

from managers.files.shard_table import ShardTable
from managers.jobs.game_counts import GameCountReporter
from managers.local_node import LocalNode, NodeSession
from managers.machine.node_folder import NodeFolder
from managers.pipeline import EVERYTHING, Pipeline
from managers.runtime.circuit_breaker import CircuitBreaker
from managers.runtime.condition import ConditionRegistry
from managers.runtime.duties import DutyRegistry
from managers.runtime.live_settings import LiveSettings
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import CommandPayload
from managers.state.ports import NO_INPUTS, Launcher, LeaderAwareConsensus
from p2p.api.node_facade import NodeFacade
from ringrift_core.config.schema import Settings
from tests.support.nodes.no_gossip import NoGossip


class NoSharedFiles:
    """The FileExchange of a node that has all files, and knows of no other node's."""

    def __init__(self, node: LocalNode) -> None:
        self.inputs, self.game_counter = NO_INPUTS, GameCountReporter(node.name, node.folder, ShardTable(node.folder))
        self.audit_failures, self.peer_champions, self.awaited_champions_by_node, self.lost = (
            {},
            {},
            {},
            frozenset[str](),
        )
        self.conditions, self.download_receipts = (), {}

    def guest_withdrawal_times(self) -> dict[str, float]:
        return {}


class StubNode:
    """Stands for a LocalNode or NodeFacade over the state of a test's cluster; `more` are what else a part reads."""

    def __init__(self, cluster: Any, name: str = "a", session: int = 1, **more: Any) -> None:
        self._cluster, self.name, self.session = cluster, name, session
        self.silent_nodes: dict[str, str] = {}
        self.local = self
        self.check_clock = None
        self.duties = DutyRegistry(ConditionRegistry(self.clock), self.clock, name)
        vars(self).update(more)

    @property
    def state(self) -> ClusterState:
        return self._cluster.state

    def clock(self) -> float:
        return self._cluster.now

    async def write(self, body: CommandPayload) -> CommandResult:
        return self._cluster.submit(body, client=f"{self.name}/{self.session}/X")

    def proposer(self, _name: str) -> Any:
        return SimpleNamespace(propose_once=self.write)


def lone_pipeline(
    settings: Settings,
    folder: NodeFolder,
    run: NodeSession,
    consensus: LeaderAwareConsensus[ClusterState, CommandResult],
    launcher: Launcher,
    duty: frozenset[str] = EVERYTHING,
) -> Pipeline:
    """A pipeline that `async with` runs."""
    node = LocalNode(LiveSettings(settings, consensus), folder, run, consensus, launcher, NoGossip(), CircuitBreaker())
    return Pipeline(node, NoSharedFiles(node), duty)


def build_facade(pipeline: Pipeline) -> NodeFacade:
    """What handlers see of a pipeline whose node keeps no status."""
    return NodeFacade(pipeline, None, {})  # type: ignore[arg-type]
