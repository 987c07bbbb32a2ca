"""Which processes one GPU admits, and which selfplay has to leave it."""

from dataclasses import replace

import pytest

from managers.jobs.gpu.memory_ledger import COOLDOWN_S, GpuGrant, GpuLedger, estimate_training_bytes
from managers.machine.gpu_probe import Gpu
from ringrift_core.units import GIB
from tests.support.builders.cluster_state import training

NOW = 1000.0
JUST_RELEASED = {"released_at": NOW - 1}


def build_ledger(kinds="", free_gib=20, gib=24, *, exclusive=False, **fields):
    """A GPU with settled processes of these kinds, named "0", "1" and so on."""
    total_bytes = None if gib is None else gib * GIB
    gpu = Gpu(0, "RTX", "GPU-a", total_bytes, int(free_gib * GIB), exclusive=exclusive)
    ledger = GpuLedger(gpu, **({"released_at": NOW - 100} | fields))
    for number, kind in enumerate(kinds.split()):
        ledger.grants[str(number)] = GpuGrant((gpu,), kind, preemptible=kind == "selfplay", settled_at=1.0)
    return ledger


@pytest.mark.parametrize(
    ("ledger", "reason"),
    [
        (build_ledger(gib=None), ""),
        (build_ledger(gib=2, free_gib=2), "memory that training needs"),
        (build_ledger(free_gib=2), "stop other programs"),
        (build_ledger(free_gib=2, **JUST_RELEASED), ""),
        (build_ledger("selfplay", 2), ""),
        (build_ledger("selfplay", 2, is_low_on_memory=True), "stop other programs"),
    ],
)
def test_memory_that_own_jobs_use_does_not_rule_out_training(ledger, reason):
    assert reason in ledger.cannot_train_reason(NOW)
    assert bool(reason) == bool(ledger.cannot_train_reason(NOW))


@pytest.mark.parametrize(
    ("ledger", "kind", "is_admitted"),
    [
        (build_ledger(free_gib=1), "selfplay", True),
        (build_ledger("selfplay", 3), "selfplay", False),
        (build_ledger("selfplay", exclusive=True), "gauntlet", True),
        (build_ledger("training", exclusive=True), "gauntlet", False),
        (build_ledger("training", 1, 3), "gauntlet", True),
        (build_ledger("canary", 3, 4), "gauntlet", False),
        (build_ledger("canary", 3, 5), "gauntlet", True),
        (build_ledger("canary canary", 9, 12), "gauntlet", True),
        (build_ledger("canary canary canary", 9, 12), "gauntlet", False),
        (build_ledger("canary", 3, None), "gauntlet", True),
        (build_ledger("canary", 3, 4), "training", True),
        (build_ledger(free_gib=0), "gauntlet", False),
        (build_ledger(free_gib=0, **JUST_RELEASED), "gauntlet", True),
        (build_ledger("selfplay", 0), "gauntlet", True),
    ],
)
def test_only_a_first_process_may_use_the_reserve_and_matches_may_displace_selfplay(ledger, kind, is_admitted):
    assert ledger.can_admit(kind, 8, NOW) is is_admitted


@pytest.mark.parametrize(
    ("gib", "reserve_gib", "processes", "games_gib"),
    [(12, 3, 1, 5), (12, 6, 1, 3), (12, 3, 3, 1), (140, 3, 1, 69), (4, 3, 1, 0.25)],
)
def test_games_leave_memory_for_a_run_and_two_matches(gib, reserve_gib, processes, games_gib):
    assert build_ledger(gib=gib, reserve_bytes=reserve_gib * GIB).games_bytes_max(processes) == games_gib * GIB


def test_the_memory_of_other_programs_is_taken_from_a_probe_without_own_processes():
    for kinds, games_gib in (("", 5), ("selfplay", 11)):
        ledger = build_ledger(kinds, free_gib=12)
        ledger.record_probe(ledger.gpu, NOW)
        assert ledger.games_bytes_max(1) == games_gib * GIB
    assert build_ledger(gib=None).games_bytes_max(1) is None


@pytest.mark.parametrize(("gib", "wanted_gib", "reserve_gib"), [(24, 1, 3), (24, 8, 8), (24, 20, 12), (None, 8, 3)])
def test_training_reserves_at_most_half_a_gpu(gib, wanted_gib, reserve_gib):
    ledger = build_ledger(gib=gib)
    ledger.reserve_training_memory(wanted_gib * GIB)
    assert ledger.reserve_bytes == reserve_gib * GIB


def test_the_newest_selfplay_is_preempted_and_no_more_until_a_probe_shows_the_effect():
    ledger = build_ledger("training selfplay selfplay selfplay", 1.5)
    assert not ledger.preempt_selfplay("0", NOW)
    ledger.record_probe(replace(ledger.gpu, memory_free_bytes=0), NOW)
    assert not ledger.preempt_selfplay("0", NOW)
    assert [grant.revoked for grant in ledger.preemptible_grants] == [False, True, True]
    assert not build_ledger("training", 1, exclusive=True, **JUST_RELEASED).preempt_selfplay("0", NOW)


def test_the_cooldown_doubles_when_training_fails_again_after_it():
    ledger = build_ledger()
    for failed_at in (0, 1, COOLDOWN_S):
        ledger.record_failure("training", failed_at)
    assert ledger.cannot_train_reason(3 * COOLDOWN_S - 1)
    assert not ledger.cannot_train_reason(3 * COOLDOWN_S)


def test_each_gpu_of_a_run_needs_memory_for_its_share_of_the_batch():
    whole = training().model_copy(update={"size": "huge", "batch": 8192})
    half = whole.model_copy(update={"batch": 4096})
    assert estimate_training_bytes(whole, None, 2) == estimate_training_bytes(half, None, 1)
    assert estimate_training_bytes(whole, None, 2) < estimate_training_bytes(whole, None, 1)
