"""The effective settings of a node, and what its deciders do when they change."""

import pytest

from managers.deciders.decider_set import DeciderSet
from managers.deciders.scheduling.training_limits import diloco_machines_max
from managers.rental.useful_machines import UsefulMachineLimit, find_demand_limit
from managers.report.diagnostics.advice import build_advice
from managers.report.node_status import StatusInputs, build_node_status
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import Cancel
from ringrift_core.config.loading import load_settings
from tests.support.builders.cluster_state import GAME, OTHER_GAME, A, StateBuilder, selfplay


@pytest.fixture
def cluster():
    cluster = StateBuilder("a")
    cluster.join()
    return cluster


def follow(cluster, local=(), **options):
    return LiveSettings(
        load_settings(overrides={"node.node_id": "b", **dict(local)}, environment={}).settings, cluster, **options
    )


def build_deciders(settings):
    return DeciderSet(settings, lambda *_: False, dict, dict)


def run_deciders(cluster):
    """One pass of the deciders that queue jobs; returns the reasons of cancellations."""
    deciders, reasons = follow(cluster).derive_cached(build_deciders), set()
    for decider in (deciders.populator, deciders.training, deciders.feedback, deciders.shadow):
        decision = decider.decide(cluster.state, cluster.now)
        reasons |= {body.reason for body in decision.commands if isinstance(body, Cancel)}
        cluster.apply_decision(decision)
    return reasons


def list_jobs(cluster):
    return {(job.kind, job.game) for job in cluster.state.jobs.active.values()}


def test_local_settings_apply_only_until_the_state_has_some(cluster):
    live = follow(cluster, {"seed": 5, "node.cores": 3})
    assert live.current is live.local
    cluster.configure({})
    assert (live.current.seed, live.current.node.cores) == (1, 3)


def test_derived_objects_are_rebuilt_only_when_settings_change(cluster):
    cluster.configure({})
    live = follow(cluster)
    deciders = live.derive_cached(build_deciders)
    cluster.count_games(5)
    assert live.derive_cached(build_deciders) is deciders
    cluster.configure({"seed": 2})
    assert live.derive_cached(build_deciders) is not deciders


def test_a_machine_override_applies_only_to_the_nodes_own_jobs(cluster):
    cluster.configure({"jobs.hang_seconds": 8, "training.precision": "fp32"})
    live = follow(cluster, {"jobs.hang_seconds": 2, "seed": 5})
    assert live.current.jobs.hang_seconds == 8
    own = live.for_own_jobs
    assert (own.jobs.hang_seconds, own.training.precision, own.seed) == (2, "fp32", 1)


def test_the_options_of_a_one_off_command_win(cluster):
    cluster.configure({"promotion.auto_promote": False, "seed": 7})
    settings = follow(cluster, {"promotion.auto_promote": True}, prefer_local=True).current
    assert (settings.promotion.auto_promote, settings.seed) == (True, 7)


def test_unusable_values_are_reported_and_the_others_apply(cluster):
    cluster.configure({"seed": 7, "training.size": "giant", "future.knob": 1, "slurm.enabled": True})
    live = follow(cluster)
    assert (live.current.seed, live.current.training.size, live.current.uses_slurm) == (7, "auto", False)
    (line,) = build_advice(
        build_node_status(StatusInputs(cluster.state, live.current, cluster.now, (GAME,), conditions=live.conditions))
    ).advice
    assert "future.knob, slurm.enabled, training.size" in line.text


@pytest.mark.parametrize(
    ("name", "value"),
    [("sims", 24), ("cheap_sims", 2), ("full_share", 0.5), ("opening_max", 1), ("drawn_decisions", 1),
     ("heuristic_share", 0.2)],
)  # fmt: skip
def test_endless_selfplay_restarts_once_when_its_settings_change(cluster, name, value):
    cluster.add_champion(A)
    cluster.configure({})
    run_deciders(cluster)
    cluster.configure({"training.passes": 3})
    assert run_deciders(cluster) == set()
    cluster.configure({f"selfplay.{name}": value})
    assert run_deciders(cluster) == {"the selfplay settings have changed"}
    assert ("selfplay", GAME) in list_jobs(cluster)
    assert run_deciders(cluster) == set()


def test_a_paused_game_gets_no_jobs_until_it_is_resumed(cluster):
    cluster.add_champion(A)
    cluster.count_games(100_000, newest_at=cluster.advance(3600))
    cluster.enqueue(selfplay(model=A))
    cluster.configure({"games": (GAME, OTHER_GAME), "paused_games": (GAME,)})
    assert run_deciders(cluster) == {f"{GAME} is paused"}
    assert list_jobs(cluster) == {("selfplay", OTHER_GAME)}
    cluster.configure({"games": (GAME,), "paused_games": ()})
    assert run_deciders(cluster) == {f"{OTHER_GAME} is no longer trained"}
    assert list_jobs(cluster) == {("selfplay", GAME), ("training", GAME), ("canary", GAME)}


def test_with_all_games_paused_nothing_is_rented_and_queued_work_finishes(cluster):
    cluster.add_champion(A)
    cluster.enqueue_training()
    cluster.configure({"paused_games": (GAME,)})
    run_deciders(cluster)
    settings, state = follow(cluster).current, cluster.state
    assert list_jobs(cluster) == {("training", GAME)}
    assert build_deciders(settings).dispatcher.decide(state, cluster.now).commands
    assert diloco_machines_max(state, settings) == 1
    assert find_demand_limit(state, settings, None) == UsefulMachineLimit(0, "all games are paused")
    (game,) = build_node_status(StatusInputs(state, settings, cluster.now, settings.games, running=True)).games
    assert (game.paused, game.champion.sha256, game.milestones) == (True, A, ())
