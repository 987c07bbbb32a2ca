"""A training whose machine is lost continues on another one, in two processes instead of one."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from managers.machine.node_folder import NodeFolder
from ringrift_core.training.run_files.migration_archive import read_archive_header
from ringrift_core.training.run_files.run_folder import read_saved_step
from tests.e2e.programs.held_training import HELD, Hold
from tests.support.builders.training_shards import give_games
from tests.support.nodes.process_cluster import SETTINGS, ProcessCluster
from tests.support.system.waiting import wait_until

GAME = "hex8_2p"
GAMES = 64
STEPS = 25
COPIED = 10  # steps of which another node has a copy
LOST = 5  # further steps before the machine is lost
COMPUTES = "node.disable_local_tasks=false"
TRAINS = (
    f"games=[{GAME}]", f"selfplay.bootstrap_games={GAMES}", "training.trigger_threshold_games=1000000",
    f"training.bootstrap_steps={STEPS}", "training.batch_size=16", "training.save_every=1", "training.passes=1000",
    "training.threads=1", "training.precision=fp32", "jobs.lease_seconds=5", "exchange.interval_seconds=1",
    "selfplay.bootstrap_sims=0",
)  # fmt: skip


@pytest.fixture
def hold(tmp_path, monkeypatch):
    return Hold(tmp_path, monkeypatch, COPIED + 1)


@pytest.fixture
def cluster(tmp_path: Path, hold) -> Iterator[ProcessCluster]:
    """Node `a` computes nothing; `b` trains."""
    give_games(tmp_path / "a", GAMES)
    made = ProcessCluster(tmp_path, "abc", (*SETTINGS, *TRAINS))
    try:
        made.start("a")
        made.until(lambda found: found[0]["role"] == "leader")
        made.start("b", "a", COMPUTES, "node.cores=1", module=(*HELD, "p2p"))
        yield made
    finally:
        made.end()


def lose(cluster: ProcessCluster, name: str) -> None:
    """The machine of a node is gone, with all that runs there."""
    cluster.freeze(name)
    for process in psutil.Process(cluster.processes[name].pid).children(recursive=True):
        process.kill()
    cluster.frozen.discard(name)
    cluster.kill(name)


def copied_steps(folder: NodeFolder) -> int:
    """How far the copy of a training has come that a node keeps."""
    return max((read_archive_header(path).step for path in folder.run_copies.glob("*.zip")), default=0)


def ranks(cluster: ProcessCluster, name: str) -> int:
    """How many processes of a node train together."""
    count = 0
    for process in psutil.Process(cluster.processes[name].pid).children(recursive=True):
        try:
            count += "LOCAL_RANK" in process.environ() and "ringrift_core.jobs" in process.cmdline()
        except psutil.Error:
            continue
    return count


def journal(run: Path) -> dict[int, dict[str, Any]]:
    """What a run says of each of its steps, in the order in which they were made."""
    lines: list[dict[str, Any]] = [json.loads(line) for line in (run / "train.jsonl").read_text().splitlines()]
    return {line["step"]: line for line in lines if line["kind"] == "train"}


def test_a_training_continues_on_another_machine_with_more_processes(cluster: ProcessCluster, tmp_path: Path, hold):
    stays, lost, next_one = (NodeFolder(tmp_path / name) for name in "abc")
    cluster.until(lambda _: copied_steps(stays) >= COPIED)
    (run,) = lost.jobs.glob("training-*/run")
    psutil.Process(cluster.processes["b"].pid).suspend()  # its job continues, but nothing more is copied
    hold.move_to(hold.step + LOST)
    wait_until(lambda: read_saved_step(run) == COPIED + LOST)
    lose(cluster, "b")
    copied = copied_steps(stays)
    cluster.start("c", "a", COMPUTES, module=(*HELD, "tests.e2e.programs.two_process_node"))
    cluster.until(lambda _: ranks(cluster, "c") == 2)
    hold.release()
    cluster.until(lambda found: bool(found[0]["current_net"]))

    moved = next_one.run(run.parent.name)
    assert (moved / "window.json").read_bytes() == (run / "window.json").read_bytes()
    resumed = re.search(r"resumed: step (\d+)", (next_one.job_logs / f"{run.parent.name}.log").read_text())
    assert resumed is not None
    assert int(resumed[1]) >= copied
    before, after = journal(run), journal(moved)
    assert [*after] == [*range(1, STEPS + 1)], "each step is there once"
    assert [step for step in before if after[step] == before[step]] == [*range(1, int(resumed[1]) + 1)]
    assert [after[step]["total"] for step in before] == pytest.approx([it["total"] for it in before.values()], rel=0.02)
    models = cluster.request("a", path=f"/models?game={GAME}")["models"]
    assert isinstance(models, list)
    assert len(models) == 1
    curve = cluster.request("a", path=f"/curves/{GAME}")["runs"][0]["curve"]
    assert (curve[0]["step"] <= COPIED, curve[-1]["step"]) == (True, STEPS), "it has the steps of both machines"
    assert all(point["policy"] == after[point["step"]]["policy"] for point in curve)
