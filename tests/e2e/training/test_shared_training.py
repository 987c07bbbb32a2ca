"""Real nodes share a training run, which survives the loss of a helper."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from managers.machine.node_folder import NodeFolder
from ringrift_core.jobs.diloco_coordinator import TIMED_STEPS
from ringrift_core.storage import walk_files
from ringrift_core.training.diloco_files import CLOSED_FILE
from tests.e2e.programs.held_training import HELD, Hold
from tests.e2e.training.test_moved_training import COMPUTES, GAMES, TRAINS, journal, lose
from tests.support.builders.training_shards import give_games
from tests.support.nodes.process_cluster import SETTINGS, ProcessCluster, is_converged

STEPS = 220
LOST_AT = 100  # after three rounds
SHARED = (
    COMPUTES,
    "node.cores=1",
    "training.machines=3",
    f"training.bootstrap_steps={STEPS}",
    "training.save_every=50",
)


@pytest.fixture
def hold(tmp_path, monkeypatch):
    return Hold(tmp_path, monkeypatch, TIMED_STEPS)


@pytest.fixture
def cluster(tmp_path: Path, hold) -> Iterator[ProcessCluster]:
    made = ProcessCluster(tmp_path, "abc", (*SETTINGS, *TRAINS, *SHARED, "jobs.lease_seconds=30"), (*HELD, "p2p"))
    try:
        made.start("a")
        made.until(lambda found: found[0]["role"] == "leader")
        made.start("b", "a")
        made.start("c", "a")
        made.until(is_converged)
        give_games(tmp_path / "a", GAMES)  # only now, because a run keeps the number of machines that it first finds
        yield made
    finally:
        made.end()


def helpers(root: Path) -> list[str]:
    """The helper of each change that the run has merged."""
    return re.findall(r"helped: .* helper (\w),", "".join(it.read_text() for it in root.glob("*/logs/jobs/training-*")))


def training_files(root: Path) -> list[Path]:
    """List the files of the training jobs. `Path.rglob` fails if a node removes a folder during the walk."""
    return [path for job in root.glob("*/data/jobs/training-*") for path in walk_files(job)]


def test_a_run_continues_with_the_other_helper_when_one_is_lost(cluster: ProcessCluster, tmp_path: Path, hold):
    cluster.until(lambda _: cluster.request("a", path="/jobs?kind=helper&status=running").get("total") == 2)
    cluster.until(lambda _: any(path.name == CLOSED_FILE for path in training_files(tmp_path)))
    hold.move_to(LOST_AT)
    cluster.until(lambda _: len({*helpers(tmp_path)}) == 2)
    stays, lost = sorted({*helpers(tmp_path)})
    jobs = {job["node"]: job for job in cluster.request(stays, path="/jobs?kind=helper&status=running")["jobs"]}
    assert jobs.keys() == {stays, lost}
    lose(cluster, lost)
    hold.release()
    cluster.until(lambda found: bool(found[0]["current_net"]))

    assert helpers(tmp_path)[-2:] == [stays, stays]
    (run,) = tmp_path.glob("*/data/jobs/training-*/run")
    losses = journal(run)
    assert max(losses) == STEPS
    assert losses[STEPS]["total"] < losses[min(losses)]["total"]
    cluster.until(lambda _: not NodeFolder(tmp_path / stays).job(jobs[stays]["id"]).exists())
    assert cluster.request(stays, path=f"/jobs/{jobs[stays]['id']}")["why"] == f"cancelled: {run.parent.name} has ended"
    cluster.until(lambda _: not any(path.suffix == ".weights" for path in training_files(tmp_path)))
