"""A selfplay job with several cores runs one process on each; they begin and end together."""

import asyncio
import json
from pathlib import Path

import pytest

from managers.jobs import job_manager
from managers.machine.gpu_probe import Gpu
from managers.state.commands import Cancel
from managers.state.ports import ExitCause, LaunchError, LaunchRequest
from tests.support.builders.cluster_state import A, StateBuilder, selfplay
from tests.unit.managers.jobs.test_job_manager import FakeChild, JobManagerHarness, run, until


def with_team(root: Path, model: str = "heuristic") -> tuple[JobManagerHarness, str]:
    cluster = StateBuilder("a")
    cluster.join()
    name = cluster.enqueue(selfplay(model=model), cores=3)
    cluster.start_job(name)
    return JobManagerHarness(root, cluster), name


def test_each_process_has_its_own_seed_folder_and_gpu_and_their_games_add_up(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    node, name = with_team(tmp_path, A)
    node.manager.gpus.devices = lambda: (Gpu(0), Gpu(1))
    monkeypatch.setattr(job_manager, "FOLDERS_KEPT", 0)

    async def main(group: asyncio.TaskGroup) -> None:
        await node.started(group, children=3)
        orders = [child.order for child in node.launcher.children]
        assert [(it.cores, it.gpu) for it in orders] == [(1, "0"), (1, "1"), (1, None)]
        assert len({json.loads(it.spec)["seed"] for it in orders}) == len({it.folder for it in orders}) == 3
        assert len({it.link for it in node.manager.running[name].net_links}) == 3
        for number, games in ((0, 1), (1, 10), (2, 100), (0, 2)):
            node.launcher.children[number].emit({"event": "progress", "games": games})
        await until(lambda: len(node.reports) == 4)
        assert node.manager.running[name].progress["games"] == 112
        assert node.manager.cleanup_completed_jobs(node.consensus.state) == ()

        node.consensus.cluster.do(Cancel(job=name, reason="a person"))
        node.manager.reconcile(node.consensus.state, group)
        await until(lambda: not node.manager.running)
        assert all(child.stops for child in node.launcher.children)
        assert (
            len(
                node.manager.gpus.try_allocate("next", "selfplay", 1)
                + node.manager.gpus.try_allocate("other", "selfplay", 1)
            )
            == 2
        )
        assert len(node.manager.cleanup_completed_jobs(node.consensus.state)) == 3

    run(main)


def test_a_team_fails_with_the_reason_of_the_process_that_ended_first(tmp_path: Path):
    node, name = with_team(tmp_path)

    async def main(group: asyncio.TaskGroup) -> None:
        last = await node.started(group, children=3)
        last.end(ExitCause.FAILED, "it crashed")
        await until(lambda: not node.manager.running)

    run(main)
    assert (node.job(name).attempts, node.job(name).reason) == (1, "it crashed")


def test_a_team_that_cannot_start_all_its_processes_leaves_none(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    node, name = with_team(tmp_path)
    start = type(node.launcher).start

    async def only_two(launcher: object, order: LaunchRequest) -> FakeChild:
        if len(node.launcher.children) == 2:
            raise LaunchError("no memory")
        return await start(launcher, order)

    monkeypatch.setattr(type(node.launcher), "start", only_two)

    async def main(group: asyncio.TaskGroup) -> None:
        await node.started(group, children=2)
        await until(lambda: not node.manager.running)

    run(main)
    assert [child.stops for child in node.launcher.children] == [1, 1]
    assert node.job(name).reason == "no memory"
