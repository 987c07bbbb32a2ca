"""The summary of a period in a terminal."""

import pytest
from rich.console import Console

from managers.rental.spending_history import SpendingHistory
from managers.report.summary.builder import build_summary
from managers.report.summary.inputs import SummaryInputs
from managers.report.summary.records import Recommendation
from p2p.cli.views.live_view import render_live_view
from p2p.cli.views.status import render_jobs
from p2p.cli.views.summary import COST_NOTE, GAIN_NOTE, WIN_RATE_NOTE, render_summary
from ringrift_core.evaluation.ratings.gain_verdict import EloChange, Verdict
from tests.support.builders import nights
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
    fields = {"games": (game,), "recommendation": next_step, "period_text": "Last night", "since": 1.0}
    return render_lines(render_summary(summary.model_copy(update=fields)))


def test_the_only_game_of_a_stopped_node_ends_with_the_next_command_and_has_no_cost():
    lines = show(step_text="")
    assert [line.split()[0] for line in lines[:-1]] == ["Period", "Strength", "Progress", "Next"]
    assert lines[-2] == "Next step Resume. Run:"
    assert lines[-1].endswith("ringrift loop --resume")


@pytest.mark.parametrize(
    "build_night", [nights.good_night, nights.spent_budget, nights.plateau, nights.broken_training]
)
def test_the_live_view_of_twelve_games_fits_a_small_terminal(build_night):
    inputs = build_night().inputs()
    console = Console(width=80, height=24, force_terminal=True, color_system=None)
    with console.capture() as output:
        console.print(render_live_view("header", inputs.status, build_summary(inputs), [render_jobs(inputs.status)]))
    lines = output.get().splitlines()
    assert len(lines) <= 24
    assert {"Strength", "Progress", "Cost", "Next", *inputs.settings.games} <= {line.split(" ")[0] for line in lines}


def test_a_rated_game_has_a_row_and_costs_are_explained_if_there_are_any():
    assert show(now=bundled_result(60))[-2:] == [f"{GAME} waiting 0 % 60 % (53-67) stronger", WIN_RATE_NOTE]
    verdict = Verdict(
        outcome="confirmed",
        change=EloChange(elo=140, margin=50),
        is_direct=True,
        stranger_change=EloChange(elo=60, margin=30),
    )
    lines = show(then=bundled_result(40), now=bundled_result(60), verdict=verdict, dollars=12.5, trend="gaining")
    assert lines[-5:] == [
        f"{GAME} waiting 0 % 40 % to 60 % (53-67) stronger, rising $12.50",
        "+140 ± 50 Elo, strangers +60 ± 30",
        *NOTES,
        COST_NOTE,
    ]
