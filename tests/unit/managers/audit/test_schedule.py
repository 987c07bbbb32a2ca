"""Who audits whom, and what it takes to stop a guest."""

import numpy as np
import pytest

from managers.audit.schedule import (
    CROWD,
    CROWD_INTERVAL_S,
    HISTORY_S,
    INTERVAL_S,
    OVERDUE_S,
    OWN_DUTY,
    QUORUM_WAIT_S,
    SCREENED_SHARE,
    AuditResult,
    AuditSchedule,
)
from managers.state.records.members import CLOCK_SESSION_MIN
from ringrift_core.audit.cheat_detection import LOW_COVERAGE, AuditCounts
from tests.support.builders.cluster_state import START, A, StateBuilder, selfplay
from tests.unit.managers.deciders.snapshots import RENTAL_1, RENTAL_2, make_job, make_member, make_run, make_state

HONEST = AuditResult(compared=AuditCounts(choices=(32, 30), rows=192))
FAULTY = AuditResult(compared=AuditCounts(choices=(70, 400), rows=768))
FIRST = "guest.10000000"


class Fleet:
    def __init__(self, count, seed=1):
        self.cluster, self.schedule = StateBuilder("owner"), AuditSchedule(np.random.default_rng(seed))
        self.guests = {f"guest.1{it:07x}" for it in range(count)}
        self.audits, self.stopped, self.now = [], set(), self.cluster.now
        self.cluster.join()
        for guest in sorted(self.guests):
            self.cluster.join(guest, session=CLOCK_SESSION_MIN, gpus=1)
            self.cluster.start_job(self.cluster.enqueue(selfplay()), guest)

    def run(self, seconds, result, took_s=5):
        for _ in range(int(seconds / took_s)):
            state = self.cluster.state
            started = self.schedule.start_due_audits(state, state.members.keys(), self.guests - self.stopped, self.now)
            self.now += took_s
            self.audits += started
            self.stopped |= {
                it.request.guest for it in started if self.schedule.record_result(it, result(it), self.now)
            }
        return self


@pytest.mark.parametrize(("count", "interval_s"), [(CROWD, INTERVAL_S), (CROWD + 1, CROWD_INTERVAL_S)])
def test_every_guest_is_screened_by_another_and_less_often_among_many_players(count, interval_s):
    fleet = Fleet(count).run(10 * interval_s, lambda _: HONEST)
    assert 9 * count <= len(fleet.audits) <= 10 * count
    assert all(it.auditor not in {"owner", it.request.guest} for it in fleet.audits)
    assert not fleet.stopped


@pytest.mark.parametrize("count", [1, 2, 3, 10])
@pytest.mark.parametrize("seed", range(3))
def test_a_machine_that_disagrees_with_all_others_is_the_only_one_stopped(count, seed):
    fleet = Fleet(count, seed).run(600, lambda _: HONEST)
    assert fleet.run(600, lambda it: FAULTY if FIRST in {it.auditor, it.request.guest} else HONEST).stopped == {FIRST}


@pytest.mark.parametrize("count", [2, 3, 10])
def test_an_auditor_that_plays_well_and_accuses_everybody_stops_nobody(count):
    assert not Fleet(count).run(1200, lambda it: AuditResult(invalid="no") if it.auditor == FIRST else HONEST).stopped


def test_an_own_node_rests_after_slow_audits():
    assert len(Fleet(1).run(8000, lambda _: HONEST, took_s=200).audits) == OWN_DUTY * 8000 / 200


def test_audits_that_fail_accuse_nobody_and_are_reported():
    fleet = Fleet(3).run(OVERDUE_S + 10, lambda it: AuditResult(error="no") if it.request.guest == FIRST else HONEST)
    assert (fleet.stopped, fleet.schedule.overdue_guests(fleet.now)) == (set(), {FIRST: "no"})


class Audits:
    """A schedule in which every guest has just become due. Only FIRST is playing, unless there are further jobs."""

    def __init__(self, *records):
        self.state = make_state(make_member("owner"), make_member(FIRST), make_job(selfplay(), FIRST), *records)
        self.schedule = AuditSchedule(np.random.default_rng(1))
        self.now = START - INTERVAL_S
        assert self.start() == []
        self.now = START

    def start(self, after_s=0):
        self.now += after_s
        guests = set(filter(self.state.is_guest, self.state.members))
        return self.schedule.start_due_audits(self.state, self.state.members.keys() - {"offline"}, guests, self.now)

    def finish(self, result, after_s=0):
        [audit] = self.start(after_s)
        return audit.request, self.schedule.record_result(audit, result, self.now)


@pytest.mark.parametrize(
    ("records", "auditor"),
    [
        ([make_member("offline", gpus=8), make_member("b", gpus=1)], "b"),
        ([make_member(RENTAL_1, draining=True)], "owner"),
        ([make_member(RENTAL_1, gpus=1), make_member(RENTAL_2)], RENTAL_1),
        ([make_member(RENTAL_1), make_member(RENTAL_2, gpus=1)], RENTAL_2),
        ([make_member("b"), make_job(selfplay(), "b")], "b"),
        ([make_member("b"), make_job(make_run(), "b"), make_job(selfplay(), "b", status="leased")], "owner"),
    ],
)
def test_the_auditor_is_available_and_preferably_has_the_net_or_a_gpu(records, auditor):
    audits = Audits(*records)
    assert [audit.auditor for audit in audits.start()] == [auditor]
    assert audits.start(INTERVAL_S) == []  # the first audit is still running


def test_an_auditor_checks_one_guest_at_a_time():
    audits = Audits(
        make_member(FIRST, draining=True), make_member(RENTAL_1, draining=True), make_job(selfplay(), RENTAL_1)
    )
    assert len(audits.start()) == 1


def test_a_guest_that_has_passed_is_screened_on_a_share_of_its_new_games():
    audits = Audits()
    first, _ = audits.finish(HONEST)
    second, _ = audits.finish(HONEST, INTERVAL_S)
    assert (first.after, first.share) == (START - HISTORY_S, 1)
    assert (second.after, second.share) == (START, SCREENED_SHARE)


def test_an_own_node_confirms_at_once_if_there_are_too_few_guests():
    audits = Audits(make_member(RENTAL_1))
    audits.finish(FAULTY)
    assert [audit.auditor for audit in audits.start()] == ["owner"]


def test_an_own_node_confirms_an_invalid_shard_after_waiting_for_trusted_guests():
    audits = Audits(make_member(RENTAL_1), make_member(RENTAL_2))
    invalid = AuditResult(invalid="it does not replay", shard=A)
    screening, fault = audits.finish(invalid)
    assert (fault, audits.start(QUORUM_WAIT_S - 1)) == ("", [])
    confirmation, fault = audits.finish(invalid, 1)
    assert (confirmation.shard, fault) == (A, "it does not replay")
    assert confirmation.games_max > screening.games_max
    assert confirmation.time_limit_s > screening.time_limit_s
    assert FIRST not in audits.schedule.overdue_guests(START + 2 * OVERDUE_S)


def test_two_trusted_guests_confirm_a_fault_at_once():
    fleet = Fleet(3).run(2 * INTERVAL_S, lambda _: HONEST)
    fleet.run(INTERVAL_S + 30, lambda audit: FAULTY if audit.request.guest == FIRST else HONEST)
    assert fleet.stopped == {FIRST}
    assert {audit.auditor for audit in fleet.audits if audit.request.is_confirmation} == fleet.guests - {FIRST}


@pytest.mark.parametrize("count", [1, 5])
def test_an_auditor_that_is_too_slow_to_prove_a_fault_at_once_adds_up_new_games(count):
    too_few = AuditResult(compared=AuditCounts(choices=(5, 35), rows=60))
    fleet = Fleet(count).run(2 * INTERVAL_S, lambda _: HONEST)
    fleet.run(20 * INTERVAL_S, lambda audit: too_few if audit.request.guest == FIRST else HONEST)
    assert fleet.stopped == {FIRST}
    first, second, *_ = confirmations = [audit for audit in fleet.audits if audit.request.is_confirmation]
    assert second.request.after == first.started_at
    assert len({audit.auditor for audit in confirmations}) == min(count, 2)


def test_a_false_alarm_is_forgotten():
    audits = Audits()
    requests = [audits.finish(result, INTERVAL_S)[0] for result in (FAULTY, HONEST, HONEST, HONEST)]
    assert [request.is_confirmation for request in requests] == [False, True, False, False]


def test_only_a_playing_member_becomes_overdue_and_not_while_the_leader_sleeps():
    audits = Audits(make_member(RENTAL_1))
    audits.finish(FAULTY)
    audits.start(OVERDUE_S + 1)
    assert audits.schedule.overdue_guests(audits.now) == {FIRST: "it has listed no games that can be checked"}
    audits.schedule.extend_deadlines(100)
    assert audits.schedule.overdue_guests(audits.now) == {}
    audits.state = make_state()
    audits.start(OVERDUE_S)
    assert audits.schedule.overdue_guests(audits.now) == {}


def test_a_guest_that_leaves_nothing_to_compare_is_reported():
    audits = Audits()
    audits.finish(AuditResult(games=10_000))
    assert audits.schedule.overdue_guests(START) == {FIRST: LOW_COVERAGE}


def test_the_limit_on_concurrent_audits_includes_those_that_are_running(monkeypatch):
    monkeypatch.setattr("managers.audit.schedule.RUNNING_MAX", 1)
    audits = Audits(make_member(RENTAL_1), make_job(selfplay(), RENTAL_1))
    assert [len(audits.start()) for _ in range(2)] == [1, 0]


def test_a_guest_that_is_no_longer_audited_is_not_due():
    audits = Audits()
    assert audits.schedule.start_due_audits(audits.state, {"owner"}, set(), START) == []
