"""Logs, curves and the end of jobs, wherever they run."""

import json
from pathlib import Path

import pytest

from managers.events.event_journal import EventJournal
from managers.events.transition_events import derive_events
from managers.jobs.job_log import RotatingJobLog
from managers.report.node_status import JobActivity
from managers.state.commands import Assign, Complete, Fail, Join, MarkJobStarted
from managers.state.records.tasks import TrainingOutcome
from p2p.api.public import logs
from p2p.api.public.jobs import job_handlers
from p2p.api.query_forwarder import PeerQueryForwarder
from p2p.transport.client.signed_calls import CallRefusedError
from tests.support.builders.cluster_state import NODE, StateBuilder, digest, single_node, training_outcome
from tests.support.nodes.direct_calls import DirectClient, FakeLeader
from tests.support.nodes.fake_facade import Client, FakeFacade, build_server_parts, run_with_client
from tests.support.system.threadless_loop import threadless

STREAM = {"Accept": "text/event-stream"}


def run_on(loop: StateBuilder, node: str, job: str) -> int:
    """Another node begins a queued job."""
    if node not in loop.state.members:
        loop.do(Join(node=node, session=1, cores=2))
    fence = loop.do(Assign(job=job, node=node, session=1)).seq
    loop.do(MarkJobStarted(job=job, fence=fence))
    return fence


def log_of(door: FakeFacade, job: str) -> RotatingJobLog:
    return RotatingJobLog(door.folder.job_logs / f"{job}.log", 1 << 20)


async def message(client: Client, path: str, status: int) -> str:
    answer = await client.get(path)
    assert answer.status == status
    return str((await answer.json())["error"]["message"])


# ---- logs ----


def test_the_log_of_a_job_here_is_read_page_by_page_and_ends_with_the_job(tmp_path: Path):
    loop = single_node()
    job = loop.enqueue_training()
    fence = loop.start_job(job)
    door = FakeFacade(loop, folder=tmp_path)
    door.running.add(job)
    log_of(door, job).write(b"one\ntwo\nhalf")

    async def use(client: Client) -> None:
        first = await (await client.get(f"/jobs/{job}/log")).json()
        assert first == {"lines": ["one", "two"], "next": 8, "ended": False, "node": NODE}
        loop.do(Fail(job=job, fence=fence, reason="no", retry_after_s=None))
        path = f"/jobs/{job}/log?from=8"
        assert (await (await client.get(path)).json())["lines"] == [], "its process may still write"
        door.running.clear()
        last = await (await client.get(path)).json()
        assert last == {"lines": ["half"], "next": 12, "ended": True, "node": NODE}
        assert "number from 0" in await message(client, f"/jobs/{job}/log?from=-1", 400)

    run_with_client(build_server_parts(door), use)


def test_the_log_of_a_job_elsewhere_comes_from_its_node():
    loop = single_node()
    job = loop.enqueue_training()
    run_on(loop, "b", job)
    door = FakeFacade(loop)
    page = {"lines": ["x"], "next": 2, "ended": False, "node": "b"}
    door.peer_responses["b", f"/jobs/{job}/log?from=7"] = page

    async def use(client: Client) -> None:
        found = await (await client.get(f"/jobs/{job}/log?from=7")).json()
        assert found == {"lines": ["x"], "next": 2, "ended": False, "node": "b"}
        path = f"/jobs/{job}/log?from=0"
        assert await message(client, path, 503) == "b has this information, but cannot be reached: b: it is down"
        door.peer_responses["b", path] = CallRefusedError("b", 404, "not_found", "b does not keep it", {})
        assert await message(client, path, 404) == "b does not keep it"
        assert "unknown job nothing" in await message(client, "/jobs/nothing/log", 404)

    run_with_client(build_server_parts(door), use)


def test_a_job_that_went_back_to_the_queue_has_its_log_where_it_ran_last():
    loop = single_node()
    door = FakeFacade(loop)
    door.journal = EventJournal()
    job = loop.enqueue_training()

    async def use(client: Client) -> None:
        assert "has not started yet" in await message(client, f"/jobs/{job}/log", 404)
        for change in ("run", "fail"):
            before, known = loop.state, len(loop.results)
            if change == "run":
                run_on(loop, "b", job)
            else:
                fence = loop.state.jobs.active[job].fence
                loop.do(Fail(job=job, fence=fence, reason="killed", retry_after_s=30))
            for result in loop.results[known:]:
                for event in derive_events(before, loop.state, result):
                    door.journal.append(event)
        assert loop.state.jobs.active[job].node is None
        await client.get(f"/jobs/{job}/log")
        assert door.asked[0] == ("b", f"/jobs/{job}/log?from=0")

    run_with_client(build_server_parts(door), use)


def test_a_log_is_followed_until_the_job_ends_also_when_it_moves(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(logs, "FOLLOW_S", 0.01)
    loop = single_node()
    job = loop.enqueue_training()
    fence = loop.start_job(job)
    door = FakeFacade(loop, folder=tmp_path)
    door.running.add(job)
    log_of(door, job).write(b"one\n")

    async def use(client: Client) -> None:
        answer = await client.get(f"/jobs/{job}/log", headers=STREAM)
        assert answer.headers["Content-Type"].startswith("text/event-stream")

        async def told() -> dict[str, object]:
            while not (line := (await answer.content.readline()).decode()).startswith('data: {"'):
                assert line, "the stream has ended"
            page: dict[str, object] = json.loads(line.removeprefix("data: "))
            return page

        assert await told() == {"lines": ["one"], "next": 4, "ended": False, "node": NODE}
        log_of(door, job).write(b"two\n")
        assert (await told())["lines"] == ["two"]
        door.peer_responses["b", f"/jobs/{job}/log?from=8"] = {"lines": [], "next": 2, "ended": False, "node": "b"}
        door.peer_responses["b", f"/jobs/{job}/log?from=0"] = {"lines": ["x"], "next": 2, "ended": True, "node": "b"}
        loop.do(Fail(job=job, fence=fence, reason="killed", retry_after_s=0))
        run_on(loop, "b", job)
        assert await told() == {"lines": ["x"], "next": 2, "ended": True, "node": "b"}
        rest = (await answer.read()).decode()
        assert rest.split() == ["event:", "end", "data:", "{}"]
        assert (await client.get(f"/jobs/{job}x/log", headers=STREAM)).status == 404

    run_with_client(build_server_parts(door), use)


# ---- curves ----


def test_the_curve_of_a_training_is_thinned_out_and_ends_with_its_validation(tmp_path: Path):
    loop = single_node()
    job = loop.enqueue_training()
    fence = loop.start_job(job)
    door = FakeFacade(loop, folder=tmp_path)
    door.job_activity = {job: JobActivity(report={"steps": 90})}

    async def use(client: Client) -> None:
        path = f"/jobs/{job}/curve"
        assert await (await client.get(path)).json() == {"points": [], "steps": 90}
        run = door.folder.run(job)
        run.mkdir(parents=True)
        lines = [{"step": it, "kind": "train", "at": 5.0 + it, "policy": 1.5, "learning_rate": 0.1, "rows_per_s": 9.0}
                 for it in range(1, 1201)]  # fmt: skip
        validation = {"step": 1200, "kind": "validation", "policy": 1.25}
        (run / "train.jsonl").write_text("\n".join(map(json.dumps, [*lines, validation, 7])) + '\n{"step": 3')
        found = await (await client.get(path)).json()
        assert len(found["points"]) <= 500
        assert found["points"][-1] == {
            "step": 1200,
            "at": None,
            "loss": {"validation_policy": 1.25},
            "rows_per_s": None,
        }
        assert found["points"][-2] == {"step": 1198, "at": 1203.0, "loss": {"policy": 1.5}, "rows_per_s": 9.0}
        outcome = TrainingOutcome(
            candidate=digest(1), size_bytes=1, version=1, steps=80, samples_total=1, rows=1, evaluations=1
        )
        loop.do(Complete(job=job, fence=fence, outcome=outcome))
        assert (await (await client.get(path)).json())["steps"] == 80
        other = loop.start_selfplay()
        assert "is not a training job" in await message(client, f"/jobs/{other}/curve", 404)

    run_with_client(build_server_parts(door), use)


# ---- cancelling ----


def test_a_cancelled_job_says_what_is_kept_and_what_comes_next():
    loop = single_node()
    job = loop.start_selfplay()

    async def use(client: Client) -> None:
        path = f"/admin/jobs/{job}/cancel"
        answer = await client.post(path, json={"reason": "too slow"})
        found = await answer.json()
        assert (answer.status, found["id"], found["status"]) == (200, job, "cancelled")
        assert found["why"].startswith("cancelled: too slow; its finished games are kept")
        assert loop.state.jobs.finished[job].reason == "too slow"
        again = await client.post(path, json={})
        assert (again.status, (await again.json())["error"]["message"]) == (409, f"{job} has ended: cancelled")
        assert (await client.post("/admin/jobs/nothing/cancel", json={})).status == 404
        assert (await client.post(path, json={"why": "x"})).status == 400

    run_with_client(build_server_parts(FakeFacade(loop)), use)


@threadless
async def test_a_run_without_points_has_an_empty_curve_only_while_it_is_active(tmp_path):
    node = FakeLeader(tmp_path)
    client = DirectClient(job_handlers(node, PeerQueryForwarder("here", node)))
    job = node.loop.enqueue_training()
    node.loop.start_job(job)
    assert "not run any training steps" in await client.error(f"GET /jobs/{job}/curve", status=404)
    for report, steps in [({}, 100), ({"steps": 40}, 40)]:
        node.job_activity = {job: JobActivity(report)}
        assert await client.json(f"GET /jobs/{job}/curve") == {"points": [], "steps": steps}


@threadless
async def test_the_curve_of_a_run_on_an_unreachable_node_comes_from_the_state(tmp_path):
    node = FakeLeader(tmp_path)
    node.loop.node = "peer"
    jobs = []
    for number in range(3):
        points = [{"step": 10 * number, "total": 3, "policy": 2, "value": 1, "learning_rate": 0.1}] if number else []
        jobs.append(node.loop.enqueue_training(gate=None))
        outcome = training_outcome(digest(number + 1))
        node.loop.do(Complete(job=jobs[-1], fence=node.loop.start_job(jobs[-1]), outcome=outcome, curve=points))
    client = DirectClient(job_handlers(node, PeerQueryForwarder("here", node)))
    await client.error(f"GET /jobs/{jobs[0]}/curve", status=503)
    points = (await client.json(f"GET /jobs/{jobs[2]}/curve"))["points"]
    assert [point["step"] for point in points] == [20, 100]
    assert points[-1]["loss"]["validation_total"] == 2.5
    assert node.asked[-1] == ("peer", f"/jobs/{jobs[2]}/curve")
