"""Real nodes share a training run, which survives the loss of a helper."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from managers.machine.node_folder import NodeFolder
from tests.e2e.training.test_moved_training import COMPUTES, TRAINS, journal, lose
from tests.support.nodes.process_cluster import SETTINGS, ProcessCluster

STEPS = 1500
SHARED = (
    COMPUTES,
    "node.cores=1",
    "training.machines=3",
    f"training.bootstrap_steps={STEPS}",
    "training.save_every=500",
)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ProcessCluster]:
    made = ProcessCluster(tmp_path, "abc", (*SETTINGS, *TRAINS, *SHARED, "jobs.lease_seconds=30"))
    try:
        made.start("a")
        made.until(lambda found: found[0]["role"] == "leader")
        made.start("b", "a")
        made.start("c", "a")
        yield made
    finally:
        made.end()


def helpers(root: Path) -> list[str]:
    """The helper of each change that the run has merged."""
    return re.findall(r"helped: .* helper (\w),", "".join(it.read_text() for it in root.glob("*/logs/jobs/training-*")))


@pytest.mark.timeout(600)  # on a busy machine
def test_a_run_continues_with_the_other_helper_when_one_is_lost(cluster: ProcessCluster, tmp_path: Path):
    cluster.until(lambda _: len({*helpers(tmp_path)}) == 2)
    stays, lost = sorted({*helpers(tmp_path)})
    jobs = {job["node"]: job for job in cluster.request(stays, path="/jobs?kind=helper&status=running")["jobs"]}
    assert jobs.keys() == {stays, lost}
    lose(cluster, lost)
    cluster.until(lambda found: bool(found[0]["current_net"]))

    assert helpers(tmp_path)[-2:] == [stays, stays]
    (run,) = tmp_path.glob("*/data/jobs/training-*/run")
    losses = journal(run)
    assert max(losses) == STEPS
    assert losses[STEPS]["total"] < losses[min(losses)]["total"]
    cluster.until(lambda _: not NodeFolder(tmp_path / stays).job(jobs[stays]["id"]).exists())
    assert cluster.request(stays, path=f"/jobs/{jobs[stays]['id']}")["why"] == f"cancelled: {run.parent.name} has ended"
    cluster.until(lambda _: not [*run.parent.rglob("*.weights")])
