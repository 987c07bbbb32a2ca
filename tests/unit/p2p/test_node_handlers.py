"""A node has a handler for every row of the table of routes, and no other."""

import asyncio
import time
from pathlib import Path

from managers.cluster.self_description import OwnMemberFields
from managers.events.event_journal import LAST
from managers.events.event_router import EventRouter
from managers.jobs.local.launcher import LocalLauncher
from managers.local_node import NodeSession
from managers.log.local_consensus import LocalConsensus
from managers.machine.node_folder import NodeFolder
from managers.pipeline import REQUESTED_PROMOTIONS
from managers.state.commands import Assign, Drain, Enqueue, Join
from managers.state.proposer import Proposer
from managers.state.state_machine import StateMachine
from p2p.api.port_security import load_listener_security
from p2p.api.request_metrics import RequestMetrics
from p2p.api.routes import ROUTES
from p2p.node.http_server import NodeHttpServer
from p2p.node.running import infer_setting_sources
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import selfplay
from tests.support.nodes.lone_node import lone_pipeline
from tests.support.nodes.unstarted_node import unstarted_node
from tests.unit.p2p.node.test_node import FakeDisplay


def test_every_route_has_a_handler_and_every_handler_a_route(tmp_path: Path):
    async def run() -> None:
        settings = Settings(node=NodeSettings(data_dir=tmp_path))
        async with unstarted_node(settings) as found:
            access = load_listener_security(settings.node, {})
            node = NodeHttpServer(found, access, FakeDisplay(), {})
            try:
                gate = access.build_auth_context(time.monotonic, time.monotonic)
                handlers = node.build_handlers(gate, RequestMetrics({}))
            finally:
                node.board.close()
        assert handlers.keys() == {f"{route.method} {route.pattern}" for route in ROUTES}

    asyncio.run(run())


def test_without_a_provenance_what_is_not_by_default_was_said_by_somebody():
    found = infer_setting_sources(Settings(games=("square8_2p",)))
    assert (found["games"], found["seed"]) == ("said", "default")


def test_a_transition_that_tells_nothing_is_no_gap_for_whoever_asks_behind_it(tmp_path: Path):
    async def run() -> None:
        settings = Settings(node=NodeSettings(node_id="n", data_dir=tmp_path))
        async with unstarted_node(settings) as found, found.pipeline as pipeline:
            seq = 0
            for number in range(50):  # until the services have told that they began
                drain = Drain(node="n", draining=number % 2 == 0)
                seq = (await pipeline.node.proposer("test").propose(drain)).seq
            assert not pipeline.journal.after((seq, LAST), 10).gap
            assert pipeline.journal.after((seq + 1, LAST), 10).gap

    asyncio.run(run())


def test_a_node_alone_tells_which_jobs_its_restart_has_ended(tmp_path: Path):
    async def run() -> None:
        settings, folder = Settings(node=NodeSettings(node_id="n", data_dir=tmp_path)), NodeFolder(tmp_path)
        async with LocalConsensus(StateMachine(), None) as consensus:
            earlier = Proposer(consensus, "earlier", time.monotonic)
            await earlier.propose(Join(node="n", session=1, cores=2))
            job = (await earlier.propose(Enqueue(task=selfplay(), priority=10))).job
            assert job is not None
            await earlier.propose(Assign(job=job, node="n", session=1))
            async with (
                EventRouter("n", "2", time.monotonic) as router,
                LocalLauncher(folder.jobs, folder.logs) as launcher,
                lone_pipeline(
                    settings,
                    folder,
                    NodeSession(OwnMemberFields(session=2), time.monotonic, router),
                    consensus,
                    launcher,
                    duty=REQUESTED_PROMOTIONS,
                ),
            ):
                lost = [event.payload["work_id"] for event in router.get_recent_events() if event.type == "WORK_LOST"]
                assert lost == [job]

    asyncio.run(run())
