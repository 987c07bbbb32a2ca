"""A node with all its parts over a state in memory; its services do not run, and it neither calls nor listens."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from managers.cluster.self_description import OwnMemberFields
from managers.events.event_router import EventRouter
from managers.jobs.local.launcher import LocalLauncher
from managers.local_node import NodeSession
from managers.log.local_consensus import LocalConsensus
from managers.machine.node_folder import NodeFolder
from managers.machine.state_manager import StateManager
from managers.pipeline import REQUESTED_PROMOTIONS
from managers.runtime.clock import SteadyClock
from managers.runtime.live_settings import LiveSettings
from managers.state.state_machine import StateMachine
from p2p.auth.node_key import NodeKey
from p2p.node.cluster_link import ClusterLink
from p2p.node.data_folder import NodeStartupContext
from p2p.node.orchestrator import Node
from ringrift_core.config.schema import Settings
from ringrift_core.system.wall_clock import wall_clock


@asynccontextmanager
async def unstarted_node(settings: Settings) -> AsyncIterator[Node]:
    """A node alone in its first session; `async with node.pipeline` starts those services that serve requests."""
    folder = NodeFolder(settings.node.data_dir)
    basics = NodeStartupContext(settings, folder, StateManager(folder.node_state, wall_clock), NodeKey(b"k" * 32))
    link = ClusterLink(basics, lambda _engines: LocalConsensus(StateMachine(), None))
    async with (
        link.running(),
        EventRouter(settings.node.node_id, "1", wall_clock) as router,
        LocalLauncher(folder.jobs, folder.logs) as launcher,
    ):
        yield Node(
            link,
            LiveSettings(link.basics.settings, link.consensus),
            NodeSession(OwnMemberFields(session=1), SteadyClock(), router),
            launcher,
            REQUESTED_PROMOTIONS,
        )
