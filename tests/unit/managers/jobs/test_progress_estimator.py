"""What a node measures of its jobs: a share that never falls, a speed, and an end with a range."""

import math

import pytest
from pydantic import ValidationError

from managers.jobs.progress_estimator import FASTER, FINISH_S, SLOWER, WINDOW_S, ProgressEstimator
from managers.jobs.progress_summary import ProgressMetrics, build_job_progress, format_progress
from managers.state.records.tasks import CanaryTask, GauntletOptions, GauntletTask, SelfplayTask, Task, TrainingTask
from tests.support.builders.cluster_state import GAME, digest

TRAINING = TrainingTask(game=GAME, seed=1, steps=1500, rows_made=1, games_made=1)
GAUNTLET = GauntletTask(
    game=GAME, candidate=digest(1), champion=None, candidate_number=1, seed=1, form=GauntletOptions()
)
SELFPLAY = SelfplayTask(game=GAME, model="heuristic", sims=16)
CANARY = CanaryTask(game=GAME, model=digest(1), opponents=("heuristic",), number=0, games=2, seed=1)


def gauges(task: Task, *reports: tuple[float, dict[str, object]]) -> list[ProgressMetrics]:
    meter, found = ProgressEstimator(task), []
    for spent_s, report in reports:
        meter.record_report({"event": "progress", **report}, spent_s)
        found.append(meter.gauge)
    return found


def row(opponent: str, games: int, llr: float) -> dict[str, object]:
    return {"opponent": opponent, "games": games, "wins": games // 2, "cap": 400, "llr": llr, "low": -3.0, "high": 3.0}


def test_the_bar_of_a_training_shows_its_steps_even_when_it_slows_down():
    steps = {"steps": 1500, "samples_per_s": 2560.0, "total": 2.5}
    fast, slow = gauges(TRAINING, (60.0, {"step": 600, **steps}), (110.0, {"step": 650, **steps}))
    assert (fast.share, slow.share) == (600 / 1500, 650 / 1500)
    assert (fast.per_s, slow.per_s, slow.loss) == (10.0, 1.0, 2.5)
    assert (fast.run.likely_s, slow.run.likely_s) == (60 + 90 + FINISH_S, 110 + 850 + FINISH_S)
    assert slow.run.low_s < slow.run.likely_s < slow.run.high_s


def test_a_resumed_training_begins_at_its_checkpoint():
    assert gauges(TRAINING, (3.0, {"event": "resumed", "step": 750, "steps": 1500}))[0].share == 0.5


def test_the_bar_of_a_gauntlet_waits_when_a_row_takes_longer_than_expected():
    reports = [row("random", 50, 2.0), row("random", 114, 4.0), row("heuristic", 50, 2.0), row("heuristic", 114, 0.1)]
    found = gauges(GAUNTLET, *((20.0 * number, it) for number, it in enumerate(reports, start=1)))
    shares = [it.share for it in found]
    assert shares == sorted(shares)
    assert shares[0] < shares[2] == shares[3] < 1
    assert found[3].run.likely_s > found[2].run.likely_s + 90, "the forecast does say that it takes longer"
    assert [it.heuristic_share for it in found] == [None, None, 0.5, 0.5]


def test_games_of_an_earlier_attempt_do_not_count_as_speed():
    resumed = (1.0, {"event": "resumed", "games": 50})
    _, replayed, played = gauges(GAUNTLET, resumed, (2.0, row("random", 50, 2.0)), (34.0, row("random", 114, 4.0)))
    assert (replayed.run, played.per_s) == (None, 2.0)


def test_selfplay_has_a_speed_and_unsaved_games_but_no_end():
    _, found = gauges(SELFPLAY, (1.0, {"games": 3, "written_games": 1}), (11.0, {"games": 333, "written_games": 1}))
    assert found == ProgressMetrics(per_s=33.0, unsaved_games=332)


def test_a_job_says_that_it_is_waiting_for_the_compiler_until_it_has_the_kernels():
    waiting, ready = gauges(SELFPLAY, *((1.0, {"event": "compiling", "compiled": it, "kernels": 4}) for it in (1, 4)))
    assert build_job_progress("selfplay", {}, None, 60.0, waiting).progress.endswith("25% done")
    assert build_job_progress("selfplay", {}, None, 60.0, ready).progress == ""


@pytest.mark.parametrize("task", [TRAINING, GAUNTLET, SELFPLAY, CANARY], ids=lambda it: it.kind)
def test_no_strange_number_in_a_report_breaks_the_meter(task: Task):
    sound = {"step": 1, "steps": 2, "samples_per_s": 3, "total": 1.0, "written_games": 1, "met": 1, "opponents": 2}
    sound |= row("heuristic", 50, 1.0)
    for name in sound:
        for value in ("1", True, None, [], 0, -1, -1e15, 1e15, 5e-324, 10**400, math.inf, math.nan):
            last = gauges(task, (0.0, {**sound, name: value}), (1.0, sound), (2.0, {**sound, name: value}))[-1]
            assert ProgressMetrics.model_validate_json(last.model_dump_json()) == last, (name, value)


@pytest.mark.parametrize("fields", ['"share":1.5', '"per_s":-1', '"per_s":1e300', '"unsaved_games":1000000000'])
def test_a_gauge_beyond_its_bounds_is_refused(fields: str):
    with pytest.raises(ValidationError):
        ProgressMetrics.model_validate_json(f"{{{fields}}}")


def test_games_against_a_search_are_expected_to_take_longer():
    roles = ("random", "heuristic", "no_solver")
    reports = ((10.0 * number, row(role, 50, 4.0)) for number, role in enumerate(roles, start=1))
    left_s = gauges(GAUNTLET, *reports)[-1].run.likely_s - 30
    assert 20 <= left_s <= 50, "50 games against the search without a net take two to five times as long"


@pytest.mark.parametrize(
    ("llr", "games_left"),
    [
        (1.0, (64, 200, 300)),
        (-1.5, (64, 100, 300)),
        (2.9, (64, 64, 300)),
        (0.1, (64, 300, 300)),
        (0, (64, 300, 300)),
        (3.0, (0, 0, 0)),
    ],
)
def test_the_last_matchup_ends_when_its_evidence_would_reach_a_bound(llr, games_left):
    """After 40 s of compiling, a game against the champion takes 4 s, and one against a baseline 2 s."""
    metrics = gauges(
        GAUNTLET.model_copy(update={"champion": digest(2)}),
        (40, {"event": "compiling"}),
        (240, {"event": "qualified", "games": 50}),
        (340, row("random", 50, 4.0)),
        (440, row("heuristic", 50, 4.0)),
        (840, row("champion", 100, llr)),
    )[-1]
    least, likely, most = games_left
    left_s = [end_s - 840 for end_s in (metrics.run.low_s, metrics.run.likely_s, metrics.run.high_s)]
    assert left_s == pytest.approx([FASTER * 4 * least, 4 * likely, SLOWER * 4 * most])
    assert metrics.share == pytest.approx(200 / (200 + likely), abs=0.011)
    assert metrics.per_s == 250 / 800


def test_a_resumed_gauntlet_forecasts_from_the_speed_of_its_new_games():
    task = GAUNTLET.model_copy(update={"champion": digest(2)})
    replayed = [(1, {"event": "resumed", "games": 100}), (9, row("random", 50, 4.0)), (10, row("heuristic", 50, 4.0))]
    assert gauges(task, *replayed, (110, row("champion", 100, 1.5)))[-1].run.likely_s == 210


def test_limited_selfplay_forecasts_its_end_from_its_recent_speed():
    task = SELFPLAY.model_copy(update={"games": 1000})
    reports = (
        (10, {"games": 0}),
        (20, {"games": 500}),
        (30, {"games": 590}),
        (20 + WINDOW_S, {"games": 500 + 2 * WINDOW_S}),
    )
    metrics = gauges(task, *reports)[-1]
    assert (metrics.per_s, metrics.run.likely_s) == (2, 270)
    assert gauges(task, *reports[:3])[-1].per_s == 29.5
    assert gauges(task, (1, {"games": 5}), (9, {"games": 5}))[-1].per_s is None
    assert gauges(task, (1, {"games": 5}), (1, {"games": 6}))[-1].per_s is None


def test_a_canary_takes_equally_long_for_each_opponent():
    (metrics,) = gauges(CANARY, (30, {"met": 1, "opponents": 4}))
    assert (metrics.share, metrics.run.likely_s) == (0.25, 120)


@pytest.mark.parametrize(
    ("kind", "report", "text"),
    [
        ("selfplay", {"games": True}, ""),
        ("training", {"step": 3, "steps": 9, "total": 1.5}, "step 3 of 9, loss 1.500"),
        ("training", {"step": 3}, ""),
        ("training", {"steps": 9}, ""),
        ("helper", {"step": 3}, "step 3"),
        ("canary", {"met": 1, "opponents": 2}, "1 of 2 opponents played"),
        ("canary", {"met": 1, "device": "cpu"}, "playing"),
        ("canary", {"opponents": 2}, ""),
        (
            "gauntlet",
            row("random", 10, 0) | {"parts": 2},
            "won 5 of 10 games against random (up to 400 are played); 2 parts played by other nodes",
        ),
        *(("gauntlet", row("random", 10, 0) | {missing: None}, "") for missing in ("games", "wins", "cap", "opponent")),
    ],
)
def test_a_progress_text_needs_all_its_figures(kind, report, text):
    assert format_progress(kind, report) == text
