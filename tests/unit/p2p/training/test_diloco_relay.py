"""A helper's node trains one round at a time, and only for the node that has the run."""

import shutil
from types import SimpleNamespace

import pytest

from managers.state.ports import LaunchError
from p2p.training.protocol import WeightsRef
from ringrift_core.errors import StorageError
from ringrift_core.training.diloco_files import DELTA_FILE, START_FILE
from tests.support.builders.cluster_state import OTHER_GAME, selfplay
from tests.support.nodes.exchange_node import fake_file, write_file
from tests.support.nodes.shared_runs import start_helper, start_shared_run

WEIGHTS = fake_file("weights", b"weights")


@pytest.fixture
def node(build_node):
    node = build_node("a", "b", "c")
    node.shared_run = start_shared_run(node, "b")
    other_helper = start_helper(node, start_shared_run(node, "c", OTHER_GAME), "a")
    for job in (node.start_job(selfplay()), other_helper, start_helper(node, node.shared_run, "a")):
        node.helper = SimpleNamespace(job=job, stop_reason="", task=node.loop.create_future())
        node.jobs.running[job.id] = node.helper
    write_file(node.folder.job(node.helper.job.id) / DELTA_FILE, b"delta")
    node.peers["b"].hold(WEIGHTS)
    return node


def train_round(node, sender="b"):
    return node.files.helper.train_round(sender, node.shared_run.id, WeightsRef(sha256=WEIGHTS.sha256))


def test_a_round_ends_with_the_delta_when_the_helper_is_ready_again(node):
    job = node.helper.job
    pending = node.start(train_round(node))
    assert (node.folder.job(job.id) / START_FILE).read_bytes() == b"weights"
    node.files.helper.on_job_report(job, {"event": "progress"})
    with pytest.raises(LaunchError, match="not waiting"):
        node.run(train_round(node))
    node.advance(1)
    assert not pending.done()
    for _ in range(2):
        node.files.helper.on_job_report(job, {"event": "ready"})
    assert node.files.catalogue.find_path(node.run(pending).sha256).read_bytes() == b"delta"
    node.files.helper.on_job_report(job, {"event": "ready"})
    with pytest.raises(LaunchError, match="did not finish"):
        node.run(train_round(node))


def test_a_round_is_refused_from_another_node_and_for_a_stopping_helper(node):
    for sender, stop_reason in [("c", ""), ("b", "paused")]:
        node.helper.stop_reason = stop_reason
        with pytest.raises(LaunchError, match="not waiting"):
            node.run(train_round(node, sender))


def test_weights_for_a_job_whose_folder_is_gone_are_deleted(node):
    shutil.rmtree(node.folder.job(node.helper.job.id))
    with pytest.raises(StorageError):
        node.run(train_round(node))
    assert not list(node.folder.incoming.iterdir())
