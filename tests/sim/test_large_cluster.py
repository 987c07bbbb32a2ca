"""More cores than the queue has places: all of them play, nets are trained, and a mass failure passes."""

import pytest

from managers.deciders.scheduling import teams
from tests.sim.large_cluster import run


def test_twelve_thousand_cores_play_and_train_and_get_over_the_loss_of_a_third(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(teams, "JOBS_WANTED", 200)  # fewer jobs are quicker to simulate
    found = run(machines=48, cores=256, calm_s=10.0)
    assert found.jobs <= 200 + 48
    assert found.all_busy_s <= 30
    assert max(found.training_s, found.calm_after_loss_s, found.calm_after_return_s) <= 60
