"""torch.distributed groups: who joins, when none forms and why, and what happens after faults."""

import pytest

from managers.deciders.scheduling.ddp_groups import SLOW_PAUSE_S, gpus_used_for_batch
from managers.deciders.scheduling.training_groups import (
    REPORT_S,
    decide_helper_jobs,
    undersized_group_conditions,
)
from managers.report.job_details import DispatchContext, explain_job_status
from managers.state.commands import (
    Cancel,
    ExpireLeases,
    Fail,
    ReportSoloTrainingTime,
    ReportTrustedAddress,
)
from managers.state.records.jobs import JobEndCause, SoloTrainingTime
from managers.state.records.members import CLOCK_SESSION_MIN
from p2p.auth.command_authorization import RIGHTS
from tests.support.builders.cluster_state import GAME, OTHER_GAME, StateBuilder, training
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.scheduling.test_child_jobs import SharedRun

NETWORK, RENTED, ALONE_S = "10.0.0.0/24", "guest.10000001", 300
PAIR = {"a": 1, "b": 1}


class Lan(StateBuilder):
    """Machines with these numbers of GPUs, all with an address in the trusted network."""

    decide = SharedRun.decide

    def __init__(self, gpus, **training_settings):
        super().__init__("a")
        self.settings = build_settings(training={"trusted_network": NETWORK, **training_settings})
        for node, count in gpus.items():
            self.join(node, cores=8, gpus=count, session=CLOCK_SESSION_MIN)
            self.report(node, model="RTX 4090" if count else "")

    def report(self, node, address="10.0.0.9", model="RTX 4090"):
        self.do(ReportTrustedAddress(node=node, session=CLOCK_SESSION_MIN, address=address, gpu_model=model))

    def train(self, batch=4096, alone_s=ALONE_S, node="a", game=GAME):
        self.run = self.enqueue(training(game).model_copy(update={"batch": batch}))
        self.start_job(self.run, node, gpus_used_for_batch(self.state.members[node].gpus, batch))
        return self.measure(alone_s)

    def measure(self, alone_s=ALONE_S):
        pace = SoloTrainingTime(size="nano", alone_s=alone_s)
        self.do(ReportSoloTrainingTime(job=self.run, fence=self.job(self.run).fence, pace=pace))
        return self.decide()

    def why(self):
        return explain_job_status(self.job(self.run), DispatchContext(self.state, self.now, settings=self.settings))

    def findings(self):
        return " ".join(finding.summary for finding in undersized_group_conditions(self.state, self.settings, self.now))


@pytest.mark.parametrize(
    ("gpus", "batch", "nodes", "devices"),
    [
        ({"a": 0, "b": 0, "c": 1}, 256, "b", 0),
        ({"a": 1, "b": 0, "c": 1, "d": 4, RENTED: 1}, 4096, "cd", 1),
        ({"a": 2, "b": 1, "c": 2}, 8192, "c", 2),
        ({"a": 3, "b": 2}, 4096, "b", 2),
    ],
)
def test_the_network_alone_makes_own_machines_with_like_devices_split_the_same_batches(gpus, batch, nodes, devices):
    lan = Lan(gpus)
    helpers, run = lan.train(batch), lan.job(lan.run).task
    assert sorted(job.node for job in helpers) == list(nodes)
    for task in (job.task for job in helpers):
        assert (task.engine, task.devices, task.world_size) == ("ddp", devices, 1 + len(nodes))
        assert (task.training.seed, task.training.steps, task.training.batch) == (run.seed, run.steps, batch)
    assert lan.decide() == helpers, "a new leader changes nothing"
    assert f"{helpers[-1].node} (preparing) through torch.distributed" in lan.why()


@pytest.mark.parametrize(
    ("gpus", "run", "reason"),
    [
        (PAIR, {"alone_s": 40}, "at most 60 s"),
        (PAIR, {"batch": 1024}, "fits one machine"),
        ({"a": 4, "b": 4}, {}, "fits one machine"),
        ({"a": 0, "b": 0}, {"batch": 64}, "fits one machine"),
        ({"a": 1, "b": 0}, {}, "b has no GPU"),
        ({"a": 1, RENTED: 1}, {}, "no other machine"),
        ({**PAIR, RENTED: 1}, {"node": RENTED}, "not one of your own"),
    ],
)
def test_a_run_without_a_group_says_why(gpus, run, reason):
    lan = Lan(gpus)
    assert lan.train(**run) == ()
    (wait,) = decide_helper_jobs(lan.settings, lan.state, lan.now).waits
    assert reason in wait.message
    assert reason in lan.why()


@pytest.mark.parametrize(
    ("settings", "engines"),
    [
        ({"trusted_network": None}, []),
        ({"trusted_network": None, "machines": 2}, ["diloco"]),
        ({"trusted_network": None, "diloco": True}, ["diloco"]),
        ({"trusted_network": "10.9.0.0/16", "machines": 2}, []),
        ({"trusted_network": "10.9.0.0/16", "diloco": True}, ["diloco"]),
        ({"diloco": True}, ["ddp"] * 3),
        ({"machines": 6}, ["ddp"] * 5),
        ({"machines": 1, "diloco": True}, []),
    ],
)
def test_diloco_runs_only_on_request_and_where_ddp_cannot(settings, engines):
    assert [job.task.engine for job in Lan(dict.fromkeys("abcdefghij", 1), **settings).train()] == engines


@pytest.mark.parametrize(("others", "candidates"), [("bc", "d"), ("bcd", "bcd")])
def test_another_gpu_model_is_tried_only_in_a_pair_and_for_lack_of_an_equal_one(others, candidates):
    lan = Lan(dict.fromkeys("abcd", 1))
    for node in others:
        lan.report(node, model="T4")
    (helper,) = lan.train()
    assert helper.node in candidates


def test_a_group_that_is_slower_than_one_machine_is_retried_hours_later():
    lan = Lan(dict.fromkeys("abcd", 1))
    (helper,) = lan.train(2048)
    lan.do(Fail(job=helper.id, fence=helper.fence, reason="", cause=JobEndCause.SLOW_GROUP))
    assert lan.decide() == ()
    assert "RTX 4090 was slower than on one machine" in lan.findings()
    for pause_s, helpers in ((0, 0), (SLOW_PAUSE_S, 1)):
        lan.advance(pause_s + 1)
        lan.do(Cancel(job=lan.run, reason=""))
        assert len(lan.train(2048)) == helpers
    assert not lan.findings()


def test_the_rest_continue_after_a_lost_helper_and_regroup_after_a_lost_host():
    lan = Lan(dict.fromkeys("abcd", 1), machines=3)
    lost, survivor = lan.train()
    lan.do(ExpireLeases(node=lost.node, session=CLOCK_SESSION_MIN))
    unchanged, replacement = lan.decide()
    assert (unchanged, replacement.task.rank) == (survivor, lost.task.rank)
    lan.do(ExpireLeases(node="a", session=CLOCK_SESSION_MIN))
    silent = dict.fromkeys(("a", lost.node), "silent")
    assert lan.decide(silent) == ()
    lan.do(
        ReportSoloTrainingTime(job=lan.run, fence=lan.job(lan.run).fence, pace=SoloTrainingTime(size="nano", alone_s=9))
    )
    nodes = {lan.job(lan.run).node, *(job.node for job in lan.decide(silent) if job.node)}
    assert nodes == {survivor.node, replacement.node}


def test_two_runs_divide_the_network():
    lan = Lan(dict.fromkeys("abcd", 1))
    lan.settings = build_settings(GAME, OTHER_GAME, training={"trusted_network": NETWORK})
    (helper,) = lan.train()
    lan.train(node=min({"b", "c"} - {helper.node}), game=OTHER_GAME)
    assert sorted(job.node for job in lan.state.jobs.active.values()) == list("abcd")


@pytest.mark.parametrize("change", ["a", "b", "setting"])
def test_a_group_ends_when_a_machine_is_no_longer_in_the_network(change):
    lan = Lan(PAIR)
    assert lan.train()
    if change == "setting":
        lan.settings = build_settings()
    else:
        lan.report(change, "192.168.0.2")
    assert lan.decide() == lan.decide() == ()


@pytest.mark.parametrize(
    ("gpus", "hosts"),
    [
        ({"a": 1, "b": 1, "c": 1, "d": 1, "e": 1, "f": 4}, "f"),
        ({"a": 1, "b": 1, "c": 1}, "bc"),
        ({"a": 2, "b": 1, "c": 1}, "a"),
    ],
)
def test_a_run_goes_where_it_gets_most_gpus_and_prefers_them_in_one_machine(gpus, hosts):
    lan = Lan(gpus)
    lan.report("a", "")
    run = lan.enqueue(training().model_copy(update={"batch": 4096}))
    lan.decide()
    assert lan.job(run).node in hosts


def test_a_wrong_network_is_reported():
    lan = Lan(PAIR, trusted_network="10.9.0.0/16")
    assert not lan.findings()
    lan.advance(REPORT_S + 1)
    assert "fewer than two of your own machines" in lan.findings()


def test_only_an_own_machine_reports_an_address_and_only_its_own():
    lan = Lan({"w": 1, RENTED: 1})
    for sender, node, is_allowed in (("w", "w", True), ("w", "a", False), (RENTED, RENTED, False)):
        body = ReportTrustedAddress(node=node, session=CLOCK_SESSION_MIN, address="10.0.0.2")
        assert RIGHTS[ReportTrustedAddress](body, sender, lan.state) == is_allowed
