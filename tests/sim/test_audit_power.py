"""How many bad samples a GPU delivers between turning faulty and being stopped, as a share of a replay window.

The shipped schedule and tests decide. The odds of each comparison and the speed of the auditor's core are measured.
`pytest -s` prints the shares.
"""

from heapq import heappop, heappush
from itertools import count

import numpy as np
import pytest

from managers.audit import schedule
from managers.audit.schedule import AuditResult, AuditSchedule
from managers.jobs.spec_builder import GPU_PACK_S
from managers.machine.gpu_rates import CORE_SELFPLAY
from p2p.exchange.audits.audit_dispatcher import PASS_S
from ringrift_core.audit.cheat_detection import LAST_SAMPLES, AuditCounts, CheatingTest, CusumChart
from ringrift_core.training.replay_window.window_size import WINDOW_RUNS
from tests.sim.cluster.verification import ODDS
from tests.unit.managers.audit.test_schedule import FIRST, Fleet

TURN_S = 300.0  # of one GPU's selfplay between two runs
WINDOW_S = WINDOW_RUNS * TURN_S
GAME_S = 2 * LAST_SAMPLES / CORE_SELFPLAY.value  # each sample is searched twice
SHARD_S = 0.5  # to download and replay a shard
TRIALS = 40


def compare(rng, games, bad_share, fault):
    samples = games * LAST_SAMPLES
    odds = bad_share * ODDS[fault] + (1 - bad_share) * ODDS[""]
    targets, values, choices = rng.multinomial(samples, odds)[:, :2].tolist()
    return AuditCounts(targets=targets, values=values, choices=choices, rows=samples)


def run_audit(rng, request, now, faulty_at, fault):
    """Return the result of an audit and its duration."""

    def bad_share(at):
        packed_at = at // GPU_PACK_S * GPU_PACK_S
        return np.clip((packed_at - faulty_at) / GPU_PACK_S, 0, 1) if request.guest == FIRST else 0.0

    half = schedule.SCREENED_GAMES // 2
    compared = compare(rng, half, bad_share(now), fault)
    if request.is_confirmation:
        while compared.rows < request.games_max * LAST_SAMPLES and not CheatingTest().find_violation(compared):
            compared += compare(rng, compared.rows // LAST_SAMPLES, bad_share(now), fault)
    elif not CusumChart().with_sample(compared).is_alarming:
        compared += compare(rng, half, bad_share(rng.uniform(request.after, now)), fault)
    return AuditResult(compared=compared), 2 * SHARD_S + compared.rows / LAST_SAMPLES * GAME_S


def measure_delivered_s(fleet, fault, seed):
    """Return the seconds of bad play that the first guest has packed when it is stopped."""
    rng = np.random.default_rng(seed)
    audits = AuditSchedule(rng)
    state = fleet.cluster.state
    faulty_at = fleet.now + rng.uniform(250, 370)
    order = count()
    events = [(fleet.now, next(order), None, None)]
    while True:
        now, _, audit, result = heappop(events)
        if audit is None:
            heappush(events, (now + PASS_S, next(order), None, None))
        elif audits.record_result(audit, result, now):
            assert audit.request.guest == FIRST
            return now // GPU_PACK_S * GPU_PACK_S - faulty_at
        elif not audits.has_open_alarm(audit.request.guest):
            continue
        for started in audits.start_due_audits(state, state.members.keys(), fleet.guests, now):
            result, took_s = run_audit(rng, started.request, now, faulty_at, fault)
            heappush(events, (now + took_s, next(order), started, result))


def measure_shares(guests, fault):
    fleet = Fleet(guests)
    shares = np.array([measure_delivered_s(fleet, fault, seed) for seed in range(TRIALS)]) / WINDOW_S
    print(f"{guests} guests, {fault}: mean {shares.mean():.1%}, at most {shares.max():.1%} of a window")
    return shares


@pytest.mark.parametrize("fault", ["random", "targets"])
@pytest.mark.parametrize("guests", [2, 3])
def test_a_faulty_gpu_delivers_less_than_a_tenth_of_a_window(guests, fault):
    assert np.quantile(measure_shares(guests, fault), 0.9) < 0.1


def test_it_delivers_more_at_the_interval_of_a_large_fleet(monkeypatch):
    monkeypatch.setattr(schedule, "INTERVAL_S", schedule.CROWD_INTERVAL_S)
    assert measure_shares(3, "random").mean() > 0.1
