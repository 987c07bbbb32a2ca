"""The summary of a period in a terminal."""

from managers.rental.spending_history import SpendingHistory
from managers.report.summary.builder import build_summary
from managers.report.summary.inputs import SummaryInputs
from managers.report.summary.records import Recommendation
from p2p.cli.views.summary import COST_NOTE, GAIN_NOTE, WIN_RATE_NOTE, render_summary
from ringrift_core.evaluation.ratings.gain_verdict import EloChange, Verdict
from tests.support.builders.champion_ratings import bundled_result
from tests.support.builders.cluster_state import GAME, single_node
from tests.support.builders.settings import build_settings
from tests.support.builders.statuses import PLAIN
from tests.unit.cli.harness import render_lines

NOTES = (WIN_RATE_NOTE, GAIN_NOTE)


def show(**game_fields):
    summary = build_summary(SummaryInputs(single_node().state, build_settings(), PLAIN, None, SpendingHistory()))
    game = summary.games[0].model_copy(update={"change_text": "stronger", "trend_text": "rising", **game_fields})
    next_step = Recommendation(action="resume", text="Resume.", command_intro="Run:", command="ringrift loop --resume")
    fields = {"games": (game,), "recommendation": next_step, "period_text": "Last night"}
    return render_lines(render_summary(summary.model_copy(update=fields)))


def test_without_ratings_the_summary_ends_with_the_next_command():
    lines = show()
    assert lines[0] == "Period Last night"
    assert lines[-3:] == ["Next step Resume.", "Run:", "ringrift loop --resume"]


def test_a_rated_game_has_a_row_and_costs_are_explained_if_there_are_any():
    assert show(now=bundled_result(60))[-3:] == [f"{GAME} - 60 % (53-67) stronger 0 - rising", *NOTES]
    verdict = Verdict(
        outcome="confirmed",
        change=EloChange(elo=140, margin=50),
        is_direct=True,
        stranger_change=EloChange(elo=60, margin=30),
    )
    lines = show(then=bundled_result(40), now=bundled_result(60), verdict=verdict, dollars=12.5)
    assert lines[-5:] == [
        f"{GAME} 40 % (33-47) 60 % (53-67) stronger 0 $12.50 rising",
        "+140 ± 50 Elo, strangers +60 ± 30",
        *NOTES,
        COST_NOTE,
    ]
