"""The samples and results that the dashboard draws while a game is learning."""

from types import SimpleNamespace

from managers.report.learning.gate_reports import gate_report_from_state
from managers.report.learning.live_curves import EVERY_S, CurveSampler, build_live_curves
from tests.support.builders.cluster_state import GAME, GATE, START, A, B, gauntlet_outcome
from tests.support.builders.statuses import game_status
from tests.unit.managers.deciders.snapshots import (
    make_ended_job,
    make_gauntlet,
    make_learner,
    make_net,
    make_run,
    make_state,
)


def test_samples_include_unsaved_games_and_become_rarer_at_the_limit(monkeypatch):
    monkeypatch.setattr("managers.report.learning.live_curves.POINTS_MAX", 4)
    sampler = CurveSampler()
    gauntlet = SimpleNamespace(game=GAME, loss=None, heuristic_share=0.6)
    for step in range(7):
        sampler.record(step * EVERY_S, game_status(games=10, unsaved_games=3), (gauntlet,))
    assert [sample.at / EVERY_S for sample in sampler.samples] == [0, 2, 4, 6]
    assert (sampler.samples[0].games, sampler.samples[0].heuristic_share) == (13, 0.6)


def test_a_gauntlet_is_drawn_and_reported_for_its_candidate_at_its_end():
    state = make_state(
        make_learner(make_net(B, version=2)),
        make_ended_job(make_gauntlet(), outcome=gauntlet_outcome()),
        make_ended_job(make_run()),
    )
    [point] = build_live_curves(state, GAME, (), GATE).gauntlets
    report = gate_report_from_state(state, GAME, B)
    assert (
        (point.at, point.version, point.share) == (report.at, report.version, report.rows[0].share) == (START, 2, 0.75)
    )
    assert gate_report_from_state(state, GAME, A) is None
