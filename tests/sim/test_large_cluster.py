"""Machines with more cores than the queue has places: all GPUs play, nets are trained, and a mass failure passes."""

from tests.sim.large_cluster import run


def test_many_gpus_play_and_train_and_get_over_the_loss_of_a_third():
    found = run(machines=48, gpus=8, calm_s=10.0)
    assert found.jobs <= 48 * 8 + 2
    assert found.all_busy_s <= 30
    assert max(found.training_s, found.calm_after_loss_s, found.calm_after_return_s) <= 60
