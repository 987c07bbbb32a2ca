"""The end of a job's log travels from a guest to the owner's node, through the real guard, handlers and store."""

import asyncio
import json
from contextlib import asynccontextmanager
from types import SimpleNamespace

import aiohttp
import pytest

from managers.jobs.job_log import RotatingJobLog, read_log_tail
from managers.jobs.log_tails import LogTail, LogTailStore
from managers.runtime.redaction import redact_lines
from managers.state.commands import Fail
from p2p.file_services.log_shipper import (
    FAILED_BYTES,
    INTERVAL_MIN_S,
    RUNNING_BYTES,
    TICK_S,
    LogShipper,
    rank_log_holders,
)
from p2p.transport.client.signed_calls import CallRefusedError
from tests.support.builders.cluster_state import NODE, selfplay, single_node
from tests.support.nodes.exchange_node import write_file
from tests.support.nodes.fake_facade import FakeFacade, build_server_parts
from tests.support.nodes.in_process_mesh import InProcessMesh
from tests.support.system.waiting import DEADLINE_S

GUEST, STRANGER = "guest.a0000001", "guest.a0000002"
SECRET = "a-value-that-only-the-guest-knows"


class Scene:
    """A guest that runs one job, and the owner's node."""

    def __init__(self, folder):
        self.mesh = InProcessMesh()
        self.mesh.join(NODE, GUEST, STRANGER)
        self.loop = self.mesh.cluster
        name = self.loop.enqueue(selfplay())
        self.loop.start_job(name, GUEST)
        self.job = self.loop.job(name)
        self.owner, self.guest = (FakeFacade(self.loop, folder=folder / node) for node in (NODE, GUEST))
        self.guest.name = GUEST
        self.guest.jobs.running = {name: SimpleNamespace(job=self.job, child=True, ended=False)}
        self.log = RotatingJobLog(self.guest.folder.job_logs / f"{name}.log", 1 << 20)

    def create_shipper(self, calls):
        store = LogTailStore(self.guest.folder.log_tails)
        return LogShipper(self.guest, calls, store, lambda: [SECRET], self.guest.clock)

    @asynccontextmanager
    async def connected(self):
        async with self.mesh.serving(NODE, build_server_parts(self.owner).handlers), self.mesh.calls(GUEST) as calls:
            self.calls, self.shipper = calls, self.create_shipper(calls)
            yield

    async def fail(self, reason="exit code 1"):
        saving = asyncio.create_task(self.shipper.queue_failure_log(self.job, reason))
        self.guest.jobs.running = {}
        while not saving.done():
            await self.shipper.ship_due_tails()
            await asyncio.sleep(0.01)
        self.loop.do(Fail(job=self.job.id, fence=self.job.fence, reason="failed", retry_after_s=None))

    async def get(self, path):
        url = f"http://{self.mesh.addresses[NODE][0]}/jobs/{self.job.id}/{path}"
        async with aiohttp.ClientSession() as session, session.get(url) as response:
            return await response.json()

    def run(self, steps):
        async def main():
            async with self.connected():
                await steps()

        asyncio.run(main())


@pytest.fixture
def scene(tmp_path):
    return Scene(tmp_path)


@pytest.mark.parametrize("noise", [b"step\n" * 50_000, (b"\xff" * 999 + b"\n") * 99, b"x" * 99_000 + b"\n"], ids=len)
def test_a_failed_job_has_a_bounded_and_masked_log_without_its_machine(scene, noise):
    scene.log.write(noise + f"\x1b[31mError\x1b[0m: {SECRET}\x1b]0;title\x07".encode())
    scene.run(lambda: scene.fail(f"bad key {SECRET}"))

    async def after_restart():
        page = await scene.get("log")
        assert (page["lines"][-1], page["node"], page["ended"]) == ("Error: ***?]0;title?", GUEST, True)
        assert sum(map(len, page["lines"])) <= FAILED_BYTES
        assert "when it failed" in page["note"]
        assert (await scene.get(f"log?from={page['next']}"))["lines"] == []
        assert [tail["failure"] for tail in (await scene.get("log-tails?previous=1"))["tails"]] == ["bad key ***"]

    scene.run(after_restart)


def test_a_machine_that_vanishes_in_mid_job_leaves_its_recent_lines(scene):
    async def steps():
        assert "cannot be reached" in (await scene.get("log"))["error"]["message"]
        for line in (b"one\n", b"two\n"):
            scene.log.write(line)
            await scene.shipper.ship_due_tails()
            scene.loop.advance(60)
        page = await scene.get("log")
        assert (page["lines"], page["ended"]) == (["one", "two"], False)
        assert "later lines may be missing" in page["note"]
        assert (await scene.get("log-tails?previous=1"))["tails"] == []

    scene.run(steps)


def test_a_failure_reaches_an_owner_who_was_asleep(scene):
    async def steps():
        scene.log.write(b"boom\n")
        address = scene.mesh.addresses.pop(NODE)
        await scene.fail()
        scene.mesh.addresses[NODE] = address
        assert (await scene.get("log-tails"))["tails"] == []
        scene.loop.advance(60)
        await scene.shipper.ship_due_tails()
        assert (await scene.get("log"))["lines"] == ["boom"]

    scene.run(steps)


def test_a_guest_writes_only_the_log_of_its_own_attempt_and_reads_no_log_of_a_node(scene):
    async def send(sender, **fields):
        body = json.dumps({"fence": scene.job.fence, "lines": ["\x1b[2J\n"], "end": 5, "failure": "x"} | fields)
        async with scene.mesh.calls(sender) as calls:
            await calls.request(
                NODE, "POST", f"/cluster/log-tails/{scene.job.id}", body.encode(), timeout_s=DEADLINE_S, bytes_max=9
            )

    async def steps():
        for sender, fields, status in (
            (STRANGER, {}, 409),
            (GUEST, {"fence": 1}, 409),
            (GUEST, {"lines": [""] * 201}, 400),
            (GUEST, {"lines": ["x" * 50_000]}, 413),
        ):
            with pytest.raises(CallRefusedError, match=str(status)):
                await send(sender, **fields)
        await send(GUEST)
        await send(GUEST, lines=["rewritten"])
        assert (await scene.get("log-tails"))["tails"][0]["lines"] == ["?[2J?"]
        with pytest.raises(CallRefusedError, match="403"):
            await scene.calls.request(NODE, "GET", f"/nodes/{NODE}/log", timeout_s=DEADLINE_S, bytes_max=9)

    assert rank_log_holders(scene.loop.state, ()) == [NODE]
    scene.run(steps)


@pytest.mark.parametrize(("jobs", "uploads"), [(100, 10), (1000, 1)])
def test_uploads_become_rarer_in_a_large_cluster(scene, jobs, uploads):
    for _ in range(jobs - 1):
        scene.loop.enqueue(selfplay())
    sent = []

    async def ask(node, *_, **__):
        sent.append(node)

    async def steps():
        shipper = scene.create_shipper(SimpleNamespace(request=ask))
        for _ in range(int(2000 / TICK_S)):
            scene.log.write(b"progress\n")
            await shipper.ship_due_tails()
            scene.loop.advance(TICK_S)

    asyncio.run(steps())
    assert len(sent) == uploads


def test_a_full_store_drops_healthy_jobs_first_and_then_those_of_the_noisiest_node(tmp_path, caplog):
    loop, store = single_node(), LogTailStore(tmp_path, files_max=4)
    failed = [loop.enqueue(selfplay()) for _ in range(8)]
    for job in failed:
        loop.fail_job(job)
    saved = [(failed[0], "quiet"), ("healthy", "other"), *((job, "noisy") for job in failed[1:])]
    for fence, (job, node) in enumerate(saved):
        store.save(job, LogTail(fence=fence, lines=(), end=0, node=node, saved_at=1), loop.state.jobs)
    assert [job for job, _ in saved if store.load(job)] == [failed[0], *failed[-3:]]
    next(tmp_path.glob("*quiet*")).write_text("{")
    assert store.load(failed[0]) == []
    assert "is damaged" in caplog.text


def test_a_tail_has_whole_lines_from_both_files_of_a_log(tmp_path):
    path = tmp_path / "job.log"
    assert read_log_tail(path, 100) is None
    log = RotatingJobLog(path, 1000)
    for number in range(200):
        log.write(b"line %d\n" % number)
        lines = read_log_tail(path, 100).lines
        assert len(lines) >= min(number + 1, 7)
        assert list(lines) == [f"line {earlier}" for earlier in range(number + 1 - len(lines), number + 1)]


@pytest.mark.parametrize(
    "line",
    ["rr1.{}", "rrv1.{}", "Authorization: Bearer {}", "https://{}@host/x", "HF_TOKEN={} x", "?api_key={}&x=1",
     "'password': '{}'", "AWS_SECRET_ACCESS_KEY={}", "token: {}", "invalid token: this node does not accept it"],
)  # fmt: skip
def test_unknown_credentials_are_masked_by_their_form(line):
    assert redact_lines([line.format("abcDEF0123456789xyz")], ()) == (line.format("***"),)


def prepare_shipping(node):
    """Return a shipper, a job with a line in its log, and the route of its tails."""
    job = node.start_job(selfplay())
    write_file(node.folder.job_logs / f"{job.id}.log", b"first\n")
    shipper = LogShipper(node, node.files.calls, LogTailStore(node.folder.log_tails), list, node.clock)
    return shipper, job, f"POST /cluster/log-tails/{job.id}"


def test_a_failure_is_stored_at_once_and_retried_unchanged_with_a_backoff(build_node, caplog):
    node = build_node("a", "b", "c")
    shipper, job, route = prepare_shipping(node)
    node.peers["b"].routes[route] = b"{}"
    node.peers["c"].is_down = True
    node.start_service(shipper)
    assert node.start(shipper.queue_failure_log(job, "crashed")).done()
    assert any(node.folder.log_tails.iterdir())
    assert "not copied to c" in caplog.text
    write_file(node.folder.job_logs / f"{job.id}.log", b"the next attempt\n")
    node.advance(9 * TICK_S)
    (tail,) = node.peers["b"].bodies(route)
    assert node.peers["c"].bodies(route) == [tail] * 5, "at ticks 0, 1, 2, 4 and 8"


def test_a_failure_waits_for_a_holder_and_is_then_done(build_node):
    node = build_node(GUEST, "b", "c")
    shipper, job, _ = prepare_shipping(node)
    node.run(shipper.queue_failure_log(job, "crashed"))
    for silent in ("bc", "c", ""):
        node.silent_nodes = dict.fromkeys(silent, "silent")
        node.run(shipper.ship_due_tails())
    assert [len(node.peers[name].requests) for name in "bc"] == [1, 0]


def test_a_running_log_is_sent_at_intervals_if_it_has_grown(build_node):
    node = build_node("a", "b")
    shipper, job, route = prepare_shipping(node)
    node.peers["b"].routes[route] = b"{}"

    def count_tails(after_s, *, child=True, ended=False):
        node.jobs.running = {job.id: SimpleNamespace(job=job, child=child, ended=ended)}
        node.advance(after_s)
        node.run(shipper.ship_due_tails())
        return len(node.peers["b"].requests)

    assert count_tails(0, child=None) == count_tails(0, ended=True) == 0
    assert count_tails(0) == count_tails(INTERVAL_MIN_S) == 1
    write_file(node.folder.job_logs / f"{job.id}.log", (b"x" * 199 + b"\n") * 100)
    assert [count_tails(INTERVAL_MIN_S - 1), count_tails(1)] == [1, 2]
    assert len(node.peers["b"].bodies(route)[-1]) < 2 * RUNNING_BYTES


def test_the_leader_is_the_first_holder_and_a_spot_node_the_last(build_node):
    node = build_node("b", "c", leader="c")
    node.cluster.join("a", spot=True)
    assert rank_log_holders(node.state, ()) == ["c", "b", "a"]
