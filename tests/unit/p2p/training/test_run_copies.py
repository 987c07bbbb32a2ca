"""A node keeps the newest copy of each run for as long as the run may continue."""

import os

from p2p.training import run_copies
from p2p.training.run_copies import UNKNOWN_S
from tests.support.builders.cluster_state import START, training
from tests.support.nodes.exchange_node import write_file
from tests.support.nodes.shared_runs import hold_run_copy, write_run


def store_copy(node, job, step, age_s=0):
    ref = hold_run_copy(node, "b", job, step)
    path = node.files.runs.store.path(ref.sha256)
    write_file(path, node.peers["b"].blobs[ref.sha256])
    os.utime(path, (START, START - age_s))
    return ref


def test_a_copy_of_an_unknown_job_is_kept_for_a_day(build_node):
    node = build_node("a")
    ages_s = {node.start_job(training()).id: UNKNOWN_S + 1, "new": UNKNOWN_S - 1, "old": UNKNOWN_S + 1}
    for job, age_s in ages_s.items():
        store_copy(node, job, 1, age_s)
    store = node.files.runs.store
    store.delete_other_copies("another", None)
    store.discard_ended(node.state)
    assert [job for job in ages_s if store.find_copy(job) is None] == ["old"]


def test_a_run_that_is_older_or_too_large_does_not_replace_the_newest_copy(build_node, monkeypatch):
    node = build_node("a")
    job = node.start_job(training())
    store_copy(node, job.id, 1)
    newest = store_copy(node, job.id, 5)
    write_run(node.folder.run(job.id), 4)
    assert node.files.runs.store.pack_run_if_newer(job) == newest
    write_run(node.folder.run(job.id), 6)
    monkeypatch.setattr(run_copies, "SIZE_MAX", 10)
    assert node.files.runs.store.pack_run_if_newer(job) == newest
