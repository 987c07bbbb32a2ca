"""Who audits whom, and what it takes to stop a guest."""

import numpy as np
import pytest

from managers.deciders.audit.schedule import INTERVAL_S, OVERDUE_S, OWN_DUTY, AuditResult, AuditSchedule
from managers.state.records.members import CLOCK_SESSION_MIN
from ringrift_core.audit.cheat_detection import AuditCounts
from tests.support.builders.cluster_state import StateBuilder, selfplay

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


def test_every_guest_is_screened_by_another_at_a_fixed_rate():
    fleet = Fleet(10).run(10 * INTERVAL_S, lambda _: HONEST)
    assert 90 <= len(fleet.audits) <= 100
    assert all(it.auditor not in {"owner", it.request.guest} for it in fleet.audits)
    assert not fleet.stopped


@pytest.mark.parametrize("count", [1, 2, 3, 10])
@pytest.mark.parametrize("seed", range(3))
def test_a_machine_that_disagrees_with_all_others_is_the_only_one_stopped(count, seed):
    fleet = Fleet(count, seed).run(600, lambda _: HONEST)
    assert fleet.run(600, lambda it: FAULTY if FIRST in {it.auditor, it.request.guest} else HONEST).stopped == {FIRST}


@pytest.mark.parametrize("count", [2, 3, 10])
def test_an_auditor_that_plays_well_and_accuses_everybody_stops_nobody(count):
    assert not Fleet(count).run(7200, lambda it: AuditResult(invalid="no") if it.auditor == FIRST else HONEST).stopped


def test_an_own_node_rests_after_slow_audits():
    assert len(Fleet(1).run(8000, lambda _: HONEST, took_s=200).audits) == OWN_DUTY * 8000 / 200


def test_audits_that_fail_accuse_nobody_and_are_reported():
    fleet = Fleet(3).run(OVERDUE_S + 10, lambda it: AuditResult(error="no") if it.request.guest == FIRST else HONEST)
    assert (fleet.stopped, fleet.schedule.overdue_guests(fleet.now)) == (set(), {FIRST: "no"})
