"""Who is taken back: a champion that is surely weaker than the one before it, unless something restrains it."""

import pytest

from managers.deciders.decision import Decision
from managers.deciders.learning.rollback_manager import RollbackManager, get_rollback_history
from managers.state.cluster_state import ClusterState
from managers.state.commands import Promote, RollBack, SuspendAutoRollbacks
from managers.state.records.learners import (
    CanaryJobGameCounts,
    ChampionGauntletBaseline,
    Learner,
    RollbackRecord,
    TimestampedCanaryResults,
)
from ringrift_core.config.loading import load_settings
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import RollbackSettings
from ringrift_core.players.names import BUILT_IN_PLAYERS
from ringrift_core.registry import Trigger
from tests.support.builders.cluster_state import GAME, NETS, START, add_net_command, digest, single_node
from tests.unit.managers.deciders.snapshots import make_learner, make_net
from tests.unit.managers.stored_gauntlets import GauntletState

A, B, C, D, *_ = NETS
HEURISTIC = BUILT_IN_PLAYERS["heuristic"].sha256
LOST, EVEN = (0,) * 60, (1,) * 60  # blocks of two games: how many were won
LATER = START + 600.0


def settings(**changes: object) -> Settings:
    return Settings(rollback=RollbackSettings.model_validate(changes))


def reigning(*nets: str) -> GauntletState:
    world = GauntletState()
    world.force_promote(*nets)
    return world


def with_learner(world: GauntletState, **changes: object) -> ClusterState:
    learner = world.learner().model_copy(update=changes)
    return world.state.model_copy(update={"learners": {GAME: learner}})


def seen(wins: tuple[int, ...], opponent: str = A) -> tuple[TimestampedCanaryResults, ...]:
    return (TimestampedCanaryResults(at=START + 300.0, opponent=opponent, wins=wins, match="0" * 16),)


def decided(state: ClusterState, now: float = LATER, **changes: object) -> Decision:
    return RollbackManager(settings(**changes)).decide(state, now)


def test_without_a_champion_or_games_nothing_is_decided():
    assert decided(ClusterState()) == Decision()
    assert decided(reigning(A, B).state) == Decision()


def test_a_champion_that_keeps_up_stays():
    assert decided(with_learner(reigning(A, B), seen=seen(EVEN))) == Decision()


def test_a_champion_that_loses_to_the_one_before_it_is_taken_back_and_blocked():
    world = reigning(A, B)
    world.state = with_learner(world, seen=seen(LOST))
    (body,) = decided(world.state).commands
    assert isinstance(body, RollBack)
    assert (body.expected, body.to, body.trigger) == (B, A, "auto_elo")
    assert body.metrics["games"] == 120
    world.do(body)
    assert (world.learner().champion, set(world.learner().blocked)) == (A, {B})
    assert decided(world.state) == Decision()


def test_without_the_manager_a_weak_champion_stays():
    """The removal test: nothing but its decision takes a champion back."""
    world = reigning(A, B)
    world.state = with_learner(world, seen=seen(LOST))
    assert world.learner().champion == B


def test_a_champion_whose_games_fail_is_taken_back():
    failing = (CanaryJobGameCounts(at=START + 300.0, games=30, failed=30),) * 20
    (body,) = decided(with_learner(reigning(A, B), job_games=failing)).commands
    assert isinstance(body, RollBack)
    assert body.trigger == "auto_error"


def test_right_after_the_installation_nothing_is_decided():
    state = with_learner(reigning(A, B), seen=seen(LOST))
    assert decided(state, START + 100.0) == Decision()
    assert decided(state, START + 301.0).commands


@pytest.mark.parametrize(
    ("changes", "held", "why"),
    [({"enabled": False}, "", "rollback.enabled is false"), ({}, "look at it first", "look at it first")],
)
def test_a_restrained_rollback_says_why_it_would_be_and_what_holds_it(changes, held, why):
    decision = decided(with_learner(reigning(A, B), seen=seen(LOST), held=held), **changes)
    assert decision.commands == ()
    (wait,) = decision.waits
    assert (wait.game, wait.subject) == (GAME, "rollback")
    assert wait.message.endswith(f"; {why}")
    assert "Elo lost" in wait.message


def test_with_nothing_to_go_back_to_a_person_is_called():
    baseline = ChampionGauntletBaseline(opponent=HEURISTIC, blocks=(0, 0, 100))
    state = with_learner(reigning(A), seen=seen(LOST, HEURISTIC), baselines=(baseline,))
    (body,) = decided(state).commands
    assert isinstance(body, SuspendAutoRollbacks)
    assert "no earlier champion is available to roll back to" in body.reason


def test_a_third_rollback_in_a_day_is_left_to_a_person():
    world = reigning(A, B)
    for bad in (B, C):
        world.do(RollBack(game=GAME, expected=bad, to=A, trigger="auto_elo", reason="weak"))
        world.force_promote(D if bad == C else C)
    (body,) = decided(with_learner(world, seen=seen(LOST))).commands
    assert isinstance(body, SuspendAutoRollbacks)
    assert "2 rollbacks in the last 24 hours did not help" in body.reason


def test_rollbacks_by_hand_do_not_count_for_the_day():
    world = reigning(A, B)
    for bad in (B, C):
        world.do(RollBack(game=GAME, expected=bad, to=A, trigger="manual", reason="weak"))
        world.force_promote(D if bad == C else C)
    (body,) = decided(with_learner(world, seen=seen(LOST))).commands
    assert isinstance(body, RollBack)


def test_the_thresholds_are_those_of_the_settings():
    manager = RollbackManager(
        load_settings(overrides={"rollback.min_games_for_evaluation": 500}, environment={}).settings
    )
    assert manager.decide(with_learner(reigning(A, B), seen=seen(LOST)), LATER) == Decision()


def test_a_rollback_by_hand_goes_to_the_champion_before_or_to_the_one_that_is_named():
    manager, world = RollbackManager(settings()), reigning(A, B, C)
    one = manager.rollback(world.learner(), Trigger.MANUAL, "why")
    other = manager.rollback(world.learner(), Trigger.MANUAL, "why", A)
    assert one is not None
    assert other is not None
    assert (one.to, other.to) == (B, A)
    assert manager.rollback(reigning(A).learner(), Trigger.MANUAL, "why") is None
    assert manager.rollback(Learner(game=GAME), Trigger.MANUAL, "why") is None


def test_version_0_is_listed_as_1_because_released_clients_reject_it():
    world = reigning(A)
    world.do(add_net_command(B, version=0))
    world.do(Promote(game=GAME, candidate=B, expected=A, how="manual", reason="uploaded"))
    world.do(RollBack(game=GAME, expected=B, to=A, trigger="manual", reason="weak"))
    (event,) = get_rollback_history([world.learner()])
    assert (event.from_version, event.from_sha256) == (1, B)


def test_the_history_is_newest_first_of_one_configuration_and_bounded():
    world = reigning(A, B)
    world.do(RollBack(game=GAME, expected=B, to=A, trigger="manual", reason="first"))
    world.now += 60
    world.force_promote(C)
    world.do(RollBack(game=GAME, expected=C, to=A, trigger="auto_error", reason="second"))
    events = get_rollback_history([world.learner()])
    assert [event.reason for event in events] == ["second", "first"]
    assert (events[0].from_version, events[0].to_version, events[0].trigger) == (3, 1, Trigger.AUTO_ERROR)
    assert get_rollback_history([world.learner()], limit=1)[0].reason == "second"
    assert get_rollback_history([world.learner()], {}, "square19_4p") == ()


def test_the_history_says_what_both_nets_were_rated_when_they_were_promoted():
    loop = single_node()
    loop.add_champion(digest(1), elo=1410.0)
    loop.add_champion(digest(2), elo=1450.0)
    loop.do(RollBack(game=GAME, expected=digest(2), to=digest(1), trigger="auto_elo", reason="weaker"))
    (event,) = get_rollback_history([loop.state.learner(GAME)])
    assert (event.metrics_before, event.metrics_after) == ({"elo": 1450.0}, {"elo": 1410.0})


@pytest.mark.parametrize(
    ("generation", "versions", "expected"), [(4, None, (4, 4)), (0, None, (1, 1)), (4, {A: 7, B: 8}, (8, 7))]
)
def test_the_history_prefers_given_versions_and_never_has_version_zero(generation, versions, expected):
    record = RollbackRecord(from_sha256=B, to_sha256=A, seq=1, at=1, trigger="manual", reason="")
    learner = make_learner(make_net(A, version=generation), make_net(B, version=generation), rollbacks=(record,))
    [event] = get_rollback_history([learner], versions)
    assert (event.from_version, event.to_version, event.reason) == (*expected, "no reason given")
