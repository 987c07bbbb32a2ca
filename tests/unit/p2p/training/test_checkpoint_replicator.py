"""Each checkpoint of a training run is copied to another node, within a traffic budget."""

import json

import pytest

from managers.state.commands import Cancel
from p2p.training import checkpoint_replicator
from p2p.training.checkpoint_replicator import ATTEMPTS_MAX, POLL_S
from ringrift_core.errors import StorageError
from ringrift_core.storage import TEMP_PREFIX
from tests.support.builders.cluster_state import training
from tests.support.nodes.exchange_node import RENTED, RENTED_2, write_file
from tests.support.nodes.shared_runs import hold_run_copy, write_run


def save(node, job, step):
    write_run(node.folder.run(job.id), step)
    node.files.runs.on_checkpoint_report(job, {"event": "saved"})


def offered_steps(node, job):
    bodies = (body for peer in node.peers.values() for body in peer.bodies(f"POST /cluster/runs/{job.id}"))
    return [json.loads(body)["step"] for body in bodies]


def replicate(node, after_s=0, **options):
    node.advance(after_s)
    node.run(node.files.runs.replicate_saved_runs(**options))


def start_run(node, holder="b"):
    job = node.start_job(training())
    node.peers[holder].routes[f"POST /cluster/runs/{job.id}"] = b"{}"
    return job


@pytest.fixture(autouse=True)
def one_copy_a_minute(monkeypatch):
    monkeypatch.setattr(checkpoint_replicator, "run_backup_interval_s", lambda *_: 60)


def test_copies_keep_their_interval_unless_requested_or_the_run_has_moved(build_node):
    node = build_node("a", "b")
    job = start_run(node)
    for step, after_s, at_once in [(1, 0, False), (2, 59, False), (3, 1, False), (4, 0, True)]:
        save(node, job, step)
        replicate(node, after_s, at_once=at_once)
    node.files.runs.on_checkpoint_report(job, {"event": "progress"})
    replicate(node, at_once=True)
    node.cluster.join("a", session=2)
    save(node, job, 5)
    replicate(node)
    assert offered_steps(node, job) == [1, 3, 4, 5]
    (copy,) = node.folder.run_copies.iterdir()
    assert node.files.catalogue.find_path(copy.stem) == copy


def test_a_rented_machine_waits_before_its_first_copy_which_goes_to_another_guest(build_node):
    node = build_node(RENTED, RENTED_2, "b")
    job = start_run(node, RENTED_2)
    for step, after_s in [(1, 59), (2, 1), (3, 1)]:
        node.advance(after_s)
        node.elect("b")  # the state learns the time
        save(node, job, step)
        replicate(node)
    assert offered_steps(node, job) == [2]
    assert not node.peers["b"].requests


def test_a_refused_copy_is_offered_to_each_node_a_few_times(build_node):
    node = build_node("a", "b", "c")
    job = node.start_job(training())
    save(node, job, 1)
    for _ in range(ATTEMPTS_MAX + 1):
        replicate(node, at_once=True)
    assert [len(node.peers[name].requests) for name in "bc"] == [ATTEMPTS_MAX] * 2


def test_the_service_copies_a_checkpoint_promptly_and_cleans_up_after_the_run(build_node):
    node = build_node("a", "b")
    job = start_run(node)
    write_file(node.folder.run_copies / f"{TEMP_PREFIX}left-over", b"")
    node.start_service(node.files.runs)
    save(node, job, 1)
    node.advance(POLL_S / 2)
    assert offered_steps(node, job) == [1]
    node.cluster.do(Cancel(job=job.id, reason="done"))
    node.advance(POLL_S)
    assert not list(node.folder.run_copies.iterdir())


def test_only_the_last_node_of_a_run_may_replace_its_copy_and_only_with_that_run(build_node):
    node = build_node("a", "b", "c")
    job = node.start_job(training(), "b")

    def receive(sender, packed_job, step):
        ref = hold_run_copy(node, sender, packed_job, step)
        node.run(node.files.runs.download_offered_copy(sender, job.id, ref))
        return ref

    receive("b", job.id, 1)
    node.cluster.join("b", session=2)
    newest = receive("b", job.id, 2)
    with pytest.raises(StorageError, match="not a training job assigned to c"):
        receive("c", job.id, 3)
    with pytest.raises(StorageError, match="does not belong"):
        receive("b", "another", 4)
    assert [path.stem for path in node.folder.run_copies.iterdir()] == [newest.sha256]
