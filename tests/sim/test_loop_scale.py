"""The loop sets itself, from a laptop to a thousand GPUs: nets keep coming, and every sample is learned from."""

from itertools import groupby

import pytest

from ringrift_core.config.schema import Settings
from tests.property import SCALE
from tests.sim.cluster.simulator import ClusterSim, SimPlan
from tests.sim.scale import HOUR_S, last_hour, plan_of

HOURS = 2 if SCALE == 1 else 24


def check_that_a_search_is_kept(sim: ClusterSim) -> None:
    """What was chosen changes the speeds by which it was chosen; this must not lead to another choice each time."""
    second_hour = [
        body for t, command, _ in sim.history if t // HOUR_S == 1 and (body := command.body).kind == "cancel"
    ]
    ended = [body.reason for body in second_hour]
    assert ended
    depths = [reason for reason, _ in groupby(reason for reason in ended if "simulations now" in reason)]
    assert len(depths) == len(set(depths)), "a net that grows changes the depth, but not back and forth"


@pytest.mark.parametrize(("gpus", "least"), [(0, 1), (1, 1), (10, 1), (100, 1), (1000, 0.5)])
def test_nets_keep_coming_rows_are_used_and_gpus_are_busy(gpus, least):
    sim = ClusterSim(plan_of(gpus))
    for _ in range(HOURS):
        found = last_hour(sim, gpus)
    # Without a full-time trainer, a GPU idles between selfplay and training. A laptop waits for 250,000 samples.
    assert found.longest_without_net_s <= {0: 1800, 1: 900}.get(gpus, 600)
    assert least <= found.samples_per_row <= 4
    assert found.commands_per_s <= 2
    assert gpus == 0 or found.lost <= (0.05 if gpus <= 10 else 0.03)
    if gpus == 10:
        check_that_a_search_is_kept(sim)


@pytest.mark.parametrize("cores", [1, 2])
def test_no_game_starves_although_others_train_and_are_evaluated(cores):
    games = ("hex8_2p", "hex8_3p", "square8_2p", "square8_4p")
    settings = Settings.model_validate(
        {
            "games": games,
            "selfplay": {"bootstrap": "none", "minutes_per_job": 10.0},
            "training": {"trigger_threshold_games": 120, "bootstrap_steps": 30, "steps": 30},
            "jobs": {"hang_seconds": 120.0},
        }
    )
    sim = ClusterSim(SimPlan(4, settings, {"a": cores}, without=frozenset({"ROLLBACK"})))
    sim.run(2 * HOUR_S)
    sim.owner.crash(1.0)  # what runs is counted when it ends
    played_s = [sim.owner.played_s.get(game, 0.0) for game in games]
    least = settings.scheduler.min_share_per_game(len(games))
    assert min(played_s) >= 0.5 * least * sum(played_s), played_s
    assert all(sim.state.learner(game).nets for game in games)
