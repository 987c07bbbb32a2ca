"""A training that a person orders: queued whether or not it is due, refused where it cannot be."""

import asyncio
from pathlib import Path

from aiohttp.test_utils import TestClient, TestServer
from aiohttp.web import Application

from managers.state.commands import Join, ReportSelfplayCount
from managers.state.records.learners import SelfplayCount
from managers.state.records.tasks import TrainingTask
from p2p.api.admin.pipeline_triggers import start_training_handlers
from p2p.api.server import build_route_defs
from p2p.transport.server.error_responses import error_middleware
from ringrift_core.config.schema import Settings
from tests.support.nodes.lone_node import build_facade
from tests.support.nodes.unstarted_node import unstarted_node

HEX8 = {"board_type": "hex8", "num_players": 2}


def test_a_training_is_queued_before_it_is_due_and_only_once(tmp_path: Path):
    async def run() -> None:
        async with unstarted_node(Settings(node={"data_dir": tmp_path, "node_id": "here"})) as node:
            pipeline = node.pipeline
            app = Application(middlewares=[error_middleware])
            app.add_routes(build_route_defs(start_training_handlers(build_facade(pipeline))))
            async with TestClient(TestServer(app)) as client:
                none = await client.post("/admin/train", json=HEX8)
                assert (none.status, "rows" in await none.text()) == (400, True)
                assert (await client.post("/admin/train", json={"board_type": "hex9", "num_players": 2})).status == 400
                await pipeline.node.proposer("TEST").propose(Join(node="here", session=1, cores=1))
                count = SelfplayCount(games=100, rows=500_000, newest_at=pipeline.node.clock())
                await pipeline.node.proposer("TEST").propose(
                    ReportSelfplayCount(node="here", game="hex8_2p", count=count)
                )
                assert (
                    pipeline.training.wait_reason(pipeline.consensus.state, "hex8_2p", pipeline.node.clock())
                    is not None
                )
                unknown = await client.post("/admin/train", json={**HEX8, "size": "tiny"})
                assert (unknown.status, "micro" in await unknown.text()) == (400, True)
                queued = await client.post("/admin/train", json={**HEX8, "size": "micro"})
                assert queued.status == 202, await queued.text()
                job = pipeline.consensus.state.jobs.active[(await queued.json())["job"]]
                assert isinstance(job.task, TrainingTask)
                assert job.task.size == "micro"
                again = await client.post("/admin/train", json=HEX8)
                assert (again.status, "in progress" in await again.text()) == (409, True)

    asyncio.run(run())
