"""A local cluster of two fake processes: polling, restarts, and the ways in which it ends."""

import asyncio
import signal
from types import SimpleNamespace

import pytest

from managers.events.records import ActivityLine
from managers.report.status_records import NetInstallStatus
from managers.runtime.service import RestartBudget
from p2p.local_cluster import runner
from p2p.local_cluster.launch_plan import assign_gpus, plan_nodes
from p2p.local_cluster.runner import LocalCluster, LocalClusterSpec
from p2p.node.shutdown_signals import ShutdownState
from ringrift_core.config.node_section import NodeSettings
from tests.support.builders.champion_ratings import build_status, rate_champion
from tests.support.builders.cluster_state import GAME, OTHER_GAME, A, single_node
from tests.support.builders.statuses import PLAIN
from tests.support.nodes.scripted_parts import RecordingDisplay
from tests.support.system.threadless_loop import run_threadless
from tests.unit.p2p.local_cluster.fake_processes import loop_monotonic

DRAIN_S = 20


class ClusterHarness(RecordingDisplay):
    """The display of a cluster, and the HTTP client through which its nodes report `status`."""

    def __init__(self, folder):
        super().__init__()
        self.plans = plan_nodes(NodeSettings(data_dir=folder), 2, 2, many_hosts=True)
        self.status = PLAIN
        self.stop = ShutdownState()

    async def request(self, _method, address, _path, **_):
        name = next(plan.name for plan in self.plans if plan.address == address)
        return SimpleNamespace(status=200, content=self.status.model_copy(update={"node_id": name}).model_dump_json())

    def interrupt(self):
        self.stop.handle_signal(signal.SIGINT, self)

    def run(self, scenario=None, games=(GAME,), **options):
        """Play a scenario from second 2.5 on, and return the result."""
        spec = LocalClusterSpec(
            self.plans, {plan.name: [plan.name] for plan in self.plans}, {}, games, DRAIN_S, **options
        )

        async def main():
            tasks_before = asyncio.all_tasks()
            self.cluster = LocalCluster(spec, self, self)
            task = asyncio.create_task(self.cluster.run(self.stop))
            await asyncio.sleep(2.5)
            if scenario is not None:
                await scenario()
            result = await asyncio.wait_for(task, 60)
            assert asyncio.all_tasks() == tasks_before
            return result

        return run_threadless(main())


@pytest.fixture
def harness(processes, monkeypatch, tmp_path):
    monkeypatch.setattr(runner, "time", SimpleNamespace(monotonic=loop_monotonic))
    monkeypatch.setattr(runner, "BUDGET", RestartBudget(restarts_max=1, first_s=2, jitter=0, cooldown_s=120))
    return ClusterHarness(tmp_path)


def test_a_node_sees_only_its_own_gpus(harness, processes):
    harness.plans = assign_gpus(harness.plans, ["GPU-a"])
    harness.run(minutes=0.05)
    assert [process.environment["CUDA_VISIBLE_DEVICES"] for process in processes] == ["GPU-a", ""]


def build_champion_status():
    cluster = single_node()
    cluster.add_champion(A)
    rate_champion(cluster)
    installed = {A: NetInstallStatus(nodes=("node-1", "node-2"), missing=())}
    return build_status(cluster).model_copy(update={"model_distribution": installed})


@pytest.mark.parametrize(
    ("has_goal", "code", "missing"), [(False, 0, ""), (True, 1, f", but {GAME} has no champion yet")]
)
def test_the_time_limit_is_a_failure_only_if_a_champion_was_wanted(harness, processes, has_goal, code, missing):
    outcome = ActivityLine(at=1.0, event="trained", weight="outcome", text="a new net")
    harness.status = PLAIN.model_copy(update={"recent": (outcome,)})
    result = harness.run(games=(OTHER_GAME,), names_games=False, minutes=0.05, until_champion=has_goal, stays=True)

    assert (result.code, result.reached, result.view.uptime_s, result.seconds) == (code, False, 3, 5)
    assert (bool(result.view.goal), result.view.ready, result.view.kernels) == (has_goal, "", "")
    assert harness.messages == [f"0.05 minutes have passed{missing}; stopping"]
    assert harness.outcomes == [outcome]
    assert [node.process for node in harness.statuses[-1].nodes] == ["running", "running"]
    assert [(process.command[-1], process.returncode) for process in processes] == [("node-1", 0), ("node-2", 0)]


@pytest.mark.parametrize(("has_goal", "reason"), [(True, "every node has installed"), (False, "0.05 minutes")])
def test_a_champion_ends_only_a_cluster_that_waits_for_one(harness, has_goal, reason):
    harness.status = build_champion_status()
    result = harness.run(minutes=0.05, until_champion=has_goal)
    assert (result.code, result.reached) == (0, has_goal)
    assert harness.messages[0].startswith(reason)


def test_a_cluster_that_stays_says_where_to_play_its_champion(harness):
    async def scenario():
        harness.interrupt()

    harness.status = build_champion_status()
    result = harness.run(scenario, until_champion=True, stays=True)
    assert harness.messages[0].startswith("Your champion is ready: play it at http")
    assert (result.code, result.view.goal, result.view.uptime_s) == (0, "", 2.5)


def test_a_dead_node_is_restarted_and_the_cluster_ends_when_all_have_failed(harness, processes):
    async def scenario():
        processes[0].exit(3, b"loading\nout of memory\n\n")
        await asyncio.sleep(1)
        node = harness.cluster.build_snapshot().nodes[0]
        assert (node.process, node.pid, node.status, node.silence_reason) == ("starts again", None, None, "not running")
        await asyncio.sleep(1.25)
        node = harness.cluster.build_snapshot().nodes[0]
        assert (node.process, node.pid, node.restarts, node.silence_reason) == (
            "running",
            processes[2].pid,
            1,
            "starting",
        )

        processes[2].exit(4)
        processes[1].exit(5)
        await asyncio.sleep(3)
        processes[3].exit(5)

    assert harness.run(scenario).code == 1
    log = harness.plans[0].log_path
    assert log.read_text() == "loading\nout of memory\n\n"
    assert harness.messages[:2] == [
        f"node-1 ended with exit code 3: out of memory ({log}); restarting it",
        f"node-1 ended with exit code 4 ({log}); it will not be restarted for 2 minutes",
    ]
    assert harness.messages[4:] == ["all nodes have failed too many times; stopping"]


def test_a_node_that_has_returned_no_longer_counts_as_failed(harness, processes, monkeypatch):
    async def scenario():
        processes[0].exit(3)
        await asyncio.sleep(2)
        processes[1].exit(3)

    monkeypatch.setattr(runner, "BUDGET", RestartBudget(restarts_max=0, cooldown_s=1))
    assert harness.run(scenario, minutes=0.1).code == 0


@pytest.mark.parametrize(("signals", "killed_after_s"), [(1, DRAIN_S), (2, 5)])
def test_a_node_that_does_not_stop_is_killed_after_its_grace_or_a_second_signal(
    harness, processes, signals, killed_after_s
):
    async def scenario():
        processes[0].stop_s = 999
        for _ in range(signals):
            harness.interrupt()
            await asyncio.sleep(5)

    assert harness.run(scenario, stays=True).code == 130
    assert [(process.returncode, process.ended_at - 2.5) for process in processes] == [(-9, killed_after_s), (0, 2)]
    assert len(harness.messages) == signals


@pytest.mark.parametrize("code", [0, 1])
def test_the_compiler_is_shown_while_it_runs_and_its_failure_does_not_end_the_cluster(
    harness, processes, tmp_path, code
):
    async def scenario():
        assert "compiling" in harness.statuses[-1].kernels
        processes[2].exit(code, b"no space")

    result = harness.run(scenario, minutes=0.05, kernels_log=tmp_path / "kernels.log")
    assert ("compiling ended with exit code 1: no space" in harness.messages[0]) is bool(code)
    assert (result.code, result.view.kernels) == (0, "")
