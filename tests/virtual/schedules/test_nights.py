"""The main story without faults, a few nights with random ones, and the state of their control."""

import subprocess

import pytest

from tests.sim.cluster.learning_curves import LearningCurve
from tests.support.virtual.cluster import virtual_cluster
from tests.support.virtual.night import RentedNight
from tests.tidy import ROOT
from tests.virtual.schedules.history import History
from tests.virtual.schedules.night_invariants import NightInvariants
from tests.virtual.schedules.nights import NO_VERDICT, NightSchedule
from tests.virtual.schedules.planted_bugs import PATCHES


def test_by_morning_all_twelve_games_are_stronger_and_the_summary_is_true(cluster):
    night = RentedNight(cluster, LearningCurve(lambda net: 600 * net.millions**0.5))
    history = History(cluster)
    invariants = NightInvariants(night, history, 50)
    night.rent(50)
    night.sleep(420)
    for _ in range(80):
        if night.summary()["strength"]["text"] == "12 of 12 games got stronger.":
            break
        night.sleep(10)
    night.request("POST", "/admin/budget", {"max_nodes": 0})
    cluster.jobs.faults |= {"training": "hang"}
    night.sleep(300, until=lambda: not night.ledger.rentals)
    cluster.jobs.faults |= {"selfplay": "hang"}
    night.sleep(90)  # until the bill is final

    assert night.summary()["strength"]["text"] == "12 of 12 games got stronger."
    assert [*history.violations, *invariants.check_nothing_is_rented(), *invariants.check_morning()] == []


@pytest.mark.parametrize("seed", [5, 14])
def test_the_invariants_hold_after_a_night_of_random_faults(tmp_path, seed):
    with virtual_cluster(tmp_path, seed=seed) as cluster:
        assert NO_VERDICT not in NightSchedule(cluster, seed).run()


@pytest.mark.parametrize("patch", PATCHES, ids=lambda patch: patch.stem)
def test_a_planted_bug_still_applies(patch):
    subprocess.run(["git", "apply", "--check", patch], cwd=ROOT, check=True)
