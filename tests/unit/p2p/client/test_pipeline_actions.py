"""The results and durations of requested steps."""

import asyncio
import json
from types import SimpleNamespace

import pytest

from p2p.client import orchestrator, pipeline_actions, sync_facade
from ringrift_core.errors import RingriftError
from tests.support.builders.cluster_state import GAME
from tests.support.nodes.scripted_client import ScriptedClient, job_response
from tests.support.system.threadless_loop import loop_time, threadless


@pytest.fixture
def node(monkeypatch):
    node = ScriptedClient()
    for module in (orchestrator, pipeline_actions, sync_facade):
        monkeypatch.setattr(module, "node_http", lambda: node)
    return node


def clock():
    return 100 + loop_time()


@pytest.mark.parametrize(("problems", "error"), [([], None), (["a", "b"], "a; b")])
@threadless
async def test_an_export_succeeds_only_without_problems(node, problems, error):
    node.responses["POST /admin/export"] = [
        {"output_path": "out", "shards": 1, "games": 1, "samples": 1, "problems": problems}
    ]
    step = await pipeline_actions.trigger_npz_export("hex8", 2, monotonic=clock)
    assert (step.success, step.error, step.duration_seconds) == (error is None, error, 0)


@threadless
async def test_an_unfinished_sync_is_a_failure(node):
    node.responses["POST /admin/sync"] = [{"done": False, "files": 0, "nodes": [], "problems": []}]
    step = await pipeline_actions.trigger_data_sync("hex8", 2, monotonic=clock)
    assert (step.success, step.error, step.duration_seconds) == (False, "the node is still fetching files", 0)


@threadless
async def test_training_is_polled_at_intervals(node):
    node.responses["POST /admin/train"] = [{"job": "j1"}]
    node.responses["GET /jobs/j1"] = [job_response(), job_response(ended_at=2, status="succeeded")]
    step = await pipeline_actions.trigger_training("hex8", 2, monotonic=clock)
    assert (step.success, step.error, step.duration_seconds) == (True, None, pipeline_actions.POLL_S)


class FakeProcess:
    """Prints its output after five seconds."""

    def __init__(self, monkeypatch, stdout=b"", stderr=b""):
        monkeypatch.setattr(asyncio, "create_subprocess_exec", self.start)
        self.output = stdout, stderr
        self.returncode = None

    async def start(self, *arguments, **_streams):
        self.arguments = arguments
        return self

    async def communicate(self):
        await asyncio.sleep(5)
        self.returncode = 3
        return self.output

    def terminate(self):
        self.returncode = -15


@threadless
async def test_an_evaluation_uses_the_folder_of_the_node_in_this_process(monkeypatch):
    process = FakeProcess(monkeypatch, json.dumps({"game": GAME, "promoted": False, "passed": True}).encode())
    monkeypatch.setattr(pipeline_actions, "get_in_process_node", lambda: SimpleNamespace(folder="data"))
    step = await pipeline_actions.trigger_evaluation("a.pth", "hex8", 2, 40, monotonic=clock)
    assert (step.success, step.duration_seconds) == (True, 5)
    assert process.arguments[-4:] == ("--games", "40", "--data-dir", "data")


@pytest.mark.parametrize(("stderr", "message"), [(b"loading\nno such net\n", "^no such net$"), (b"", "exit code 3")])
@threadless
async def test_an_evaluation_without_a_result_raises_its_last_line(monkeypatch, stderr, message):
    FakeProcess(monkeypatch, stderr=stderr)
    with pytest.raises(RingriftError, match=message):
        await pipeline_actions.trigger_evaluation("a.pth", "hex8", 2)


@threadless
async def test_a_cancelled_evaluation_ends_its_process(monkeypatch):
    process = FakeProcess(monkeypatch)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(pipeline_actions.trigger_evaluation("a.pth", "hex8", 2), 1)
    assert process.returncode == -15
