"""A net that no node can send is not played with and not trained further."""

from managers.deciders.learning.starting_net import last_available_net, lost_net_conditions, replace_lost_nets
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from tests.support.builders.cluster_state import GAME, A, B, C, StateBuilder
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import make_learner, make_net


def test_selfplay_and_training_go_on_from_the_last_net_that_exists():
    cluster, settings = StateBuilder("a"), build_settings()
    cluster.join()
    cluster.count_games(10_000)
    for net in (A, B, C):
        cluster.train_net(net)
    assert cluster.learner().current == C
    state = replace_lost_nets(cluster.state, {B, C})
    assert SelfplayScheduler(settings).build_task(state, GAME).model == A
    assert TrainingCoordinator(settings).training_task(state, GAME).parent == A
    assert replace_lost_nets(cluster.state, {A}) is cluster.state
    (found,) = lost_net_conditions(cluster.state, {GAME: C})
    assert found.message == f"the newest net of {GAME}, {C[:16]}, is only on machines that are not responding"
    assert found.detail == f"selfplay and training continue with {B[:16]}"


def test_without_any_net_the_heuristic_plays_again():
    cluster = StateBuilder("a")
    cluster.join()
    cluster.train_net(A)
    state = replace_lost_nets(cluster.state, {A})
    assert SelfplayScheduler(build_settings()).build_task(state, GAME).model == "heuristic"


def test_a_cycle_of_lost_parents_falls_back_to_the_champion():
    learner = make_learner(make_net(B, parent=C), make_net(C, parent=B), champions=[A])
    assert last_available_net(learner, {B, C}) == A
