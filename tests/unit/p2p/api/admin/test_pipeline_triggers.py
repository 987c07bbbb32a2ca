"""Steps of the loop that a user requests: training, selfplay, cleanup, export and sync."""

import asyncio
from pathlib import Path
from types import SimpleNamespace

import pytest
from aiohttp.test_utils import TestClient, TestServer
from aiohttp.web import Application

from managers.state.commands import Enqueue, Join, ReportSelfplayCount
from managers.state.records.learners import SelfplayCount
from managers.state.records.tasks import TrainingTask
from p2p.api.admin.pipeline_triggers import (
    SYNC_WAIT_S,
    file_sync_handlers,
    manual_job_handlers,
    shard_export_handlers,
    start_training_handlers,
)
from p2p.api.server import build_route_defs
from p2p.transport.server.error_responses import error_middleware
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import GAME, OTHER_GAME, training
from tests.support.builders.settings import build_settings
from tests.support.nodes.direct_calls import DirectClient, FakeLeader
from tests.support.nodes.lone_node import build_facade
from tests.support.nodes.unstarted_node import unstarted_node
from tests.support.system.threadless_loop import loop_time, threadless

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


@pytest.fixture
def leader(tmp_path):
    node = FakeLeader(tmp_path)
    node.loop.join("peer", cores=2)
    node.build_training_job = lambda game, *_: Enqueue(task=training(game), priority=70, attempts_max=1)
    return node


@pytest.fixture
def client(leader):
    return DirectClient(manual_job_handlers(leader) | start_training_handlers(leader))


async def queue_job(leader, client, kind, **fields):
    response = await client.json(f"POST /admin/{kind}", HEX8 | fields, 202)
    return leader.loop.job(response["job"])


@threadless
async def test_requested_selfplay_is_spread_over_the_nodes_unless_one_is_named(leader, client):
    jobs = [await queue_job(leader, client, "selfplay", num_games=7, node=node) for node in (None, None, "peer")]
    assert [(job.pinned_node, job.task.games) for job in jobs] == [("here", 7), ("peer", 7), ("peer", 7)]


@threadless
async def test_training_can_be_pinned_and_does_not_wait_for_unrelated_jobs(leader, client):
    leader.loop.start_selfplay()
    leader.loop.enqueue_training(OTHER_GAME)
    assert (await queue_job(leader, client, "train", node="peer")).pinned_node == "peer"


@threadless
async def test_selfplay_that_cannot_run_is_refused_with_the_reason(leader, client):
    route = "POST /admin/selfplay"
    leader.unfit_nodes = {"peer": "its disk is full"}
    leader.refusal = "the queue is full"
    assert "does not train hex8_3p" in await client.error(route, HEX8 | {"num_players": 3}, 409)
    assert "unknown node" in await client.error(route, HEX8 | {"node": "stranger"}, 404)
    assert "its disk is full" in await client.error(route, HEX8 | {"node": "peer"}, 409)
    assert await client.error(route, HEX8, 409) == "the queue is full"


@threadless
async def test_the_ranking_shows_each_nodes_plan_for_the_requested_job(leader, client):
    leader.unfit_nodes = {"peer": "its disk is full"}
    leader.loop.count_games(10)
    here, peer = (await client.json("GET /admin/scheduling"))["nodes"]
    assert (here["node_id"], here["next_config"], here["cpu_jobs"]) == ("here", GAME, 2)
    assert (peer["unfit"], peer["cpu_jobs"]) == ("its disk is full", 0)
    leader.settings = build_settings(paused_games=(GAME,))
    here, _ = (await client.json(f"GET /admin/scheduling?kind=training&game={OTHER_GAME}"))["nodes"]
    assert (here["parts"]["locality"], here["next_config"]) == (0, None)


@threadless
async def test_job_folders_are_cleaned_only_after_this_session_has_joined(leader, client):
    route = "POST /admin/jobs/cleanup"
    leader.jobs.cleanup_completed_jobs = lambda _state: ("selfplay-1",)
    assert await client.json(route) == {"removed": ["selfplay-1"]}
    await client.error(route, {"dry_run": True})
    leader.session = 2
    await client.error(route, status=503)
    leader.name = "newcomer"
    await client.error(route, status=503)


@threadless
async def test_an_export_replaces_the_previous_one_unless_it_is_empty(leader):
    async def export(letters):
        async def fetch_replay_window(_game):
            return [SimpleNamespace(stem=16 * letter, games=2, rows=50) for letter in letters], []

        handlers = shard_export_handlers(leader, SimpleNamespace(fetch_replay_window=fetch_replay_window))
        result = await DirectClient(handlers).json("POST /admin/export", HEX8)
        files = "".join(sorted(path.name[0] for path in leader.folder.exports(GAME).iterdir()))
        return files, result["samples"], result["problems"]

    shards = leader.folder.shards(GAME)
    shards.mkdir(parents=True)
    for letter in "ab":
        for suffix in (".npz", ".json"):
            (shards / (16 * letter + suffix)).write_text(letter)
    assert await export("ab") == ("aabb", 100, [])
    shards.rename(shards.with_name("merged"))
    assert await export("bc") == ("bb", 50, ["1 of 2 shards are missing; try again"])
    assert await export("") == ("bb", 0, [f"the cluster has counted no games of {GAME} yet"])


class FakeReplicator:
    """Fetches two files in each pass, and takes as long as it may. Only passes over games finish."""

    def __init__(self, what):
        self.what = what
        self.passes = self
        self.fetched = 10
        self.problems = ()

    async def trigger_and_await_pass(self, wait_s):
        await asyncio.sleep(wait_s)
        self.fetched += 2
        return self.what == "games"


@pytest.mark.parametrize(("what", "done", "files"), [("games", True, 2), ("all", False, 4)])
@threadless
async def test_a_sync_counts_its_own_files_within_one_time_limit(what, done, files):
    exchange = SimpleNamespace(replicators=[FakeReplicator("models"), FakeReplicator("games")], live_peers=set)
    result = await DirectClient(file_sync_handlers(exchange)).json("POST /admin/sync", {"what": what})
    assert (result["done"], result["files"], loop_time()) == (done, files, SYNC_WAIT_S)
