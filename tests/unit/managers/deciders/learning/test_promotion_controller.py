"""Who becomes champion: what passed against the present champion, as its stored gauntlet bears out, and nobody else."""

import pytest

from managers.deciders.decision import Decision
from managers.deciders.learning.feedback_loop_controller import FeedbackLoopController, gauntlet_options
from managers.deciders.learning.promotion_controller import FETCH_S, PromotionBlocker, PromotionController
from managers.report.status_lists import render_wait_row
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import Promote, QueueGauntlet, RollBack
from managers.state.records.learners import NetStatus
from managers.state.records.tasks import GauntletOptions
from ringrift_core.config.loading import load_settings
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import PromotionSettings
from ringrift_core.units import DAY_S
from tests.support.builders.cluster_state import GAME, NETS, START, add_net_command
from tests.unit.managers.stored_gauntlets import STRONG, WEAK, GauntletState

A, B, C, *_ = NETS


def settings(**promotion: object) -> Settings:
    return Settings(promotion=PromotionSettings.model_validate(promotion))


def decided(world: GauntletState, **promotion: object) -> Decision:
    return PromotionController(LiveSettings(settings(**promotion)), world.read).decide(world.state, world.now)


def why(decision: Decision) -> str:
    assert decision.commands == ()
    assert [(wait.game, wait.subject) for wait in decision.waits] == [(GAME, "promotion")]
    return decision.waits[0].message


def test_a_net_that_passed_becomes_champion_in_the_place_of_the_one_it_met():
    world = GauntletState()
    world.force_promote(A)
    stem = world.examined(B)
    decision = decided(world)
    (body,) = decision.commands
    assert isinstance(body, Promote)
    assert (body.candidate, body.expected, body.how, body.evidence) == (B, A, "gate", stem)
    world.do(body)
    assert world.learner().champion == B
    assert decided(world) == Decision()


def test_without_the_controller_what_passed_does_not_become_champion():
    """The removal test: every other part that decides about nets works on, and nobody is crowned."""

    def run(*, controller: bool) -> str | None:
        world = GauntletState()
        world.add_candidate(A)
        feedback = FeedbackLoopController(settings())
        for _ in range(5):
            for job in list(world.state.jobs.active):
                world.complete(job, world.outcome_of(world.job(job)))
            bodies = feedback.decide(world.state, world.now).commands
            if controller:
                bodies += decided(world).commands
            world.apply_decision(Decision(bodies))
        assert world.learner().nets[A].status in {NetStatus.PASSED, NetStatus.PROMOTED}
        return world.learner().champion

    assert run(controller=True) == A
    assert run(controller=False) is None


def test_what_did_not_pass_waits_for_nothing():
    world = GauntletState()
    world.examined(A, WEAK)
    assert decided(world) == Decision()


def test_a_net_that_met_a_former_champion_is_not_promoted():
    world = GauntletState()
    world.examined(B)
    world.force_promote(A)
    assert decided(world) == Decision()


def test_a_blocked_net_is_not_promoted():
    world = GauntletState()
    world.force_promote(A, B)
    world.do(RollBack(game=GAME, expected=B, to=A, trigger="manual", reason="weak"))
    world.examined(B)
    assert world.learner().nets[B].status is NetStatus.PASSED
    assert decided(world) == Decision()


def test_the_newest_that_passed_is_promoted():
    world = GauntletState()
    world.examined(A)
    world.examined(B)
    (body,) = decided(world).commands
    assert isinstance(body, Promote)
    assert body.candidate == B


def test_a_gauntlet_that_cannot_be_read_promotes_nobody():
    world = GauntletState()
    stem = world.examined(A)
    world.stored.clear()
    controller = PromotionController(LiveSettings(settings()), world.read)
    for later_s, is_trouble in ((0.0, False), (FETCH_S, True)):  # at first it may be on its way from another node
        decision = controller.decide(world.state, world.now + later_s)
        assert why(decision) == f"the gauntlet result cannot be read: there is no gauntlet {stem}"
        assert render_wait_row(decision.waits[0]).is_trouble is is_trouble


def test_the_stored_gauntlet_decides_and_not_what_the_job_said_of_it():
    world = GauntletState()
    world.force_promote(C)
    stem = world.examined(A)
    other = world.examined(B, WEAK)
    world.stored[stem] = world.stored[other].model_copy(update={"candidate": world.stored[stem].candidate})
    assert "failed against random" in why(decided(world))


def test_the_gauntlet_of_another_net_promotes_nobody():
    world = GauntletState()
    stem = world.examined(A)
    other = world.examined(B)
    world.stored[stem], world.stored[other] = world.stored[other], world.stored[stem]
    assert decided(world).commands == ()


def test_without_auto_promote_a_person_is_told_what_to_type():
    world = GauntletState()
    world.examined(A)
    told = why(decided(world, auto_promote=False))
    assert f"`ringrift promote --game {GAME} --model models/versions/{A}.pth`" in told


def test_a_net_that_a_person_has_submitted_is_promoted_by_every_leader_also_without_auto_promote():
    world = GauntletState()
    world.examined(A, form=GauntletOptions(asked=True))
    world.examined(B)
    (body,) = decided(world, auto_promote=False).commands
    assert isinstance(body, Promote)
    assert body.candidate == A


def test_a_node_that_works_for_one_request_promotes_nothing_else():
    world, controller = (
        GauntletState(),
        PromotionController(LiveSettings(settings(skip_gauntlet=True)), GauntletState().read),
    )
    world.train_net(C)
    world.examined(A)
    assert controller.decide(world.state, world.now, only_requested=True) == Decision()


def test_a_submitted_net_whose_gauntlet_is_lost_is_in_nobodys_way():
    world = GauntletState()
    lost = world.examined(A, form=GauntletOptions(asked=True))
    world.examined(B)
    del world.stored[lost]
    controller = PromotionController(LiveSettings(settings()), world.read)
    assert not controller.decide(world.state, world.now).commands
    assert not controller.decide(world.state, world.now + FETCH_S).commands
    assert list(controller.refused) == [lost]
    (body,) = controller.decide(world.state, world.now + FETCH_S).commands
    assert isinstance(body, Promote)
    assert body.candidate == B


def test_no_more_promotions_a_day_than_allowed_by_the_gate():
    world = GauntletState()
    for sha256 in (A, B):
        world.examined(sha256)
        world.do(*decided(world).commands)
    world.examined(C)
    assert "2 promotions in 24 hours" in why(decided(world, max_promotions_per_day=2))
    assert decided(world, max_promotions_per_day=3).commands
    world.now = START + DAY_S
    assert decided(world, max_promotions_per_day=2).commands


def test_promotions_by_hand_do_not_count_for_the_day():
    world = GauntletState()
    world.force_promote(A, B)
    world.examined(C)
    assert decided(world, max_promotions_per_day=1).commands


# ---- the environment ----


def by(**variables: str) -> Settings:
    return load_settings(environment=variables).settings


def test_ringrift_auto_promote_false_waits_for_a_person():
    world = GauntletState()
    world.examined(A)
    controller = PromotionController(LiveSettings(by(RINGRIFT_AUTO_PROMOTE="false")), world.read)
    assert "auto_promote (RINGRIFT_AUTO_PROMOTE) is false" in why(controller.decide(world.state, START))


def test_ringrift_skip_gauntlet_promotes_every_candidate_without_games_and_queues_none():
    chosen = by(RINGRIFT_SKIP_GAUNTLET="true")
    world = GauntletState()
    world.train_net(A)
    controller = PromotionController(LiveSettings(chosen), world.read)
    assert FeedbackLoopController(chosen).decide(world.state, START) == Decision()
    (body,) = controller.decide(world.state, START).commands
    assert isinstance(body, Promote)
    assert (body.candidate, body.how, body.is_automatic) == (A, "manual", True)
    assert "RINGRIFT_SKIP_GAUNTLET" in body.reason
    world.do(body)
    assert controller.decide(world.state, START) == Decision()


def test_skipping_gauntlets_promotes_neither_a_blocked_net_nor_one_that_a_person_brought():
    world = GauntletState()
    world.train_net(A)
    world.force_promote(B)
    blocked = world.learner().model_copy(update={"blocked": {A: "weak"}})
    state = world.state.model_copy(update={"learners": {GAME: blocked}})
    controller = PromotionController(LiveSettings(settings(skip_gauntlet=True)), world.read)
    assert controller.decide(state, START) == Decision()
    world = GauntletState()
    world.examined(A, WEAK)
    assert (
        PromotionController(LiveSettings(settings(skip_gauntlet=True)), world.read).decide(world.state, START)
        == Decision()
    )


def test_ringrift_gauntlet_games_are_the_least_games_of_the_next_gauntlet():
    assert gauntlet_options(by()).games == 50
    assert gauntlet_options(by(RINGRIFT_GAUNTLET_GAMES="80")).games == 80


@pytest.mark.parametrize(
    ("variable", "opponent"),
    [
        ("RINGRIFT_PROMOTION_RANDOM_WIN_RATE", "random"),
        ("RINGRIFT_PROMOTION_HEURISTIC_WIN_RATE", "heuristic"),
        ("RINGRIFT_PROMOTION_VS_PREVIOUS_WIN_RATE", "champion"),
    ],
)
def test_a_win_rate_of_the_environment_is_asked_of_the_next_gauntlet_and_of_every_stored_one(variable, opponent):
    world = GauntletState()
    world.force_promote(C)
    world.examined(A, STRONG)  # under the documented rates
    strict = by(**{variable: "0.93"})
    assert getattr(gauntlet_options(strict), opponent) == 0.93
    told = why(PromotionController(LiveSettings(strict), world.read).decide(world.state, START))
    assert f"against {opponent}" in told
    assert "the gate requires 0.93" in told
    assert PromotionController(LiveSettings(by()), world.read).decide(world.state, START).commands


@pytest.mark.parametrize(("asked", "cancelled"), [(True, 0), (False, 1)])
def test_a_gauntlet_that_a_person_waits_for_is_not_given_up_for_a_newer_candidate(asked, cancelled):
    world = GauntletState()
    world.train_net(A)
    world.do(add_net_command(B))
    world.do(QueueGauntlet(game=GAME, candidate=B, seed=1, form=GauntletOptions(asked=asked)))
    bodies = FeedbackLoopController(settings()).decide(world.state, START).commands
    assert sum(body.kind == "cancel" for body in bodies) == cancelled


def test_a_first_gauntlet_without_ablations_promotes_nothing_and_is_marked_for_a_replay():
    world = GauntletState()
    stem = world.examined(A)
    world.stored[stem] = world.stored[stem].model_copy(update={"rows": world.stored[stem].rows[:2]})
    controller = PromotionController(LiveSettings(settings()), world.read)
    assert "the search without a net" in why(controller.decide(world.state, world.now))
    assert controller.outdated == {stem}


@pytest.mark.parametrize(("parent", "current"), [(C, B), (None, A)])
def test_training_continues_from_a_submitted_net_only_if_it_is_an_adapted_champion(parent, current):
    world = GauntletState()
    world.force_promote(A)
    world.force_promote(C, game="hexagonal_2p")
    world.do(add_net_command(B).model_copy(update={"parent": parent}))
    world.examined(B)
    world.apply_decision(decided(world))
    assert (world.learner().champion, world.learner().current) == (B, current)


def test_a_verified_net_is_promoted_while_a_newer_one_waits_unless_a_person_wants_the_newer():
    world = GauntletState()
    world.force_promote(A)
    world.examined(B)
    world.examined(C)
    blockers = {C: PromotionBlocker("it is being verified")}
    controller = PromotionController(LiveSettings(settings()), world.read, lambda _, net: blockers.get(net.sha256))
    assert [command.candidate for command in controller.decide(world.state, world.now).commands] == [B]
    controller.requested.add(C)
    assert why(controller.decide(world.state, world.now)) == "it is being verified"
    assert not controller.outdated
