"""The summary claims only the gains that the intervals support."""

from math import comb

import pytest

from managers.rental.view_builder import measure_progress
from managers.report.learning.strength_text import describe_strength
from managers.report.summary.builder import build_summary
from managers.report.summary.records import GameSummary
from managers.report.summary.strength import CURVE_POINTS_MAX, compare_strength, describe_strength_changes
from managers.report.summary.text import format_summary
from managers.state.records.learners import NetStatus
from tests.support.builders.cluster_state import GAME_OF_THREE, OTHER_GAME
from tests.support.builders.nights import HOUR_S, RATING_GAMES, Night, rating_for_wins

GAME = "hex8_2p"


def night_with(*wins: int | None, game: str = GAME, kind: str = "gate", is_adopted: bool = True) -> Night:
    """A night with one new champion per hour."""
    night = Night()
    if is_adopted:
        night.adopt(game)
    for hour, count in enumerate(wins, 1):
        night.promote(game, hour, count, kind)
    return night


def compare(night: Night, hour: float = 0.0):
    (learner,) = night.learners.values()
    return compare_strength(learner, night.start + hour * HOUR_S)


@pytest.mark.parametrize(
    ("game", "change"), [("hex8_2p", "weaker"), ("hex8_3p", "no_measured_gain"), ("hex8_4p", "stronger")]
)
def test_36_percent_is_judged_against_the_fair_share(game, change):
    assert compare(night_with(72, game=game)).change == change


@pytest.mark.parametrize("kind", ["gate", "manual"])
def test_null_control_a_champion_without_a_real_gain_is_rarely_called_stronger(kind):
    fewest_wins = next(wins for wins in range(110, 130) if compare(night_with(wins, kind=kind)).change == "stronger")
    lucky_outcomes = sum(comb(RATING_GAMES, wins) for wins in range(fewest_wins, RATING_GAMES + 1))
    assert lucky_outcomes / 2**RATING_GAMES < 0.002


@pytest.mark.parametrize(
    ("wins", "stranger_elo", "text", "label"),
    [
        (112, None, "hex8_2p did not get measurably stronger.", "no measured gain"),
        (130, 60, "hex8_2p got stronger.", "stronger"),
        (130, None, "hex8_2p got stronger (unconfirmed).", "stronger (unconfirmed)"),
        (130, 7, "hex8_2p did not get measurably stronger.", "no gain against strangers"),
        (130, -30, "hex8_2p did not get measurably stronger.", "no gain against strangers"),
    ],
)
def test_status_renter_and_summary_give_one_verdict(wins, stranger_elo, text, label):
    night = night_with()
    night.promote(GAME, 8, wins, stranger_elo=stranger_elo)
    inputs = night.inputs()
    summary = build_summary(inputs)
    champion = inputs.status.games[0].champion
    assert (summary.strength.text, summary.games[0].change_text) == (text, label)
    assert champion.verdict == summary.games[0].verdict
    assert champion.verdict.figures in describe_strength(champion)
    assert champion.verdict.figures in summary.strength.detail

    earns_money = bool(measure_progress(inputs.state, inputs.settings, GAME).gain_times)
    is_stronger = summary.games[0].change == "stronger"
    assert earns_money == is_stronger == (champion.improved_at is not None) == label.startswith("stronger")


def test_the_summary_of_several_games_names_what_strangers_have_not_confirmed():
    night = Night()
    for game, stranger_elo in ((GAME, 60), (OTHER_GAME, None), (GAME_OF_THREE, -30)):
        night.adopt(game)
        night.promote(game, 1, 130, stranger_elo=stranger_elo)
    strength = build_summary(night.inputs()).strength
    assert strength.text == "2 of 3 games got stronger (1 unconfirmed)."
    assert strength.detail == (
        "The measured gain is about 110 Elo, and 60 against strangers. 3 new champions. "
        "Not confirmed by strangers: square8_2p. Contradicted by strangers: square8_3p."
    )


def test_many_champions_and_a_lucky_one_among_them_are_not_a_gain():
    result = compare(night_with(104, 120, 96, 108))
    assert (result.change, result.new_champions, result.elo_change) == ("no_measured_gain", 4, None)


def test_a_period_starts_with_the_champion_of_that_time():
    result = compare(night_with(130, 140), hour=1.5)
    assert (result.then.wins, result.now.wins, result.new_champions) == (130, 140, 1)
    assert result.change == "no_measured_gain"


def test_win_rates_against_different_bundled_nets_are_not_shown_together():
    (learner,) = night_with(130, 170).learners.values()
    rating = learner.ladder_ratings[learner.champion]
    result = rating.vs_bundled.model_copy(update={"opponent": "expert-v99"})
    ratings = {**learner.ladder_ratings, learner.champion: rating.model_copy(update={"vs_bundled": result})}
    comparison = compare_strength(learner.model_copy(update={"ladder_ratings": ratings}), 0.0)
    assert (comparison.change, comparison.then, len(comparison.curve)) == ("stronger", None, 1)


def test_adopting_the_bundled_net_is_not_a_gain():
    night = night_with(20, is_adopted=False)
    night.adopt(GAME, hour=2)
    result = compare(night, hour=1.5)
    assert (result.change, result.new_champions) == ("no_measured_gain", 0)


@pytest.mark.parametrize(("wins", "change"), [((20,), "behind"), ((20, 24), "behind"), ((20, 70), "stronger")])
def test_a_game_from_scratch_is_compared_with_its_first_champion(wins, change):
    assert compare(night_with(*wins, is_adopted=False)).change == change


def test_a_first_champion_is_behind_if_only_its_elo_shows_that():
    night = Night()
    rating = rating_for_wins(GAME, 10)
    short_match = rating.vs_bundled.model_copy(update={"high": 0.54})
    net = night.add_net(GAME, 1, NetStatus.PROMOTED)
    night.crown(GAME, net, 1, "gate", rating.model_copy(update={"vs_bundled": short_match}))
    assert compare(night).change == "behind"


@pytest.mark.parametrize(
    ("wins", "kind", "change"),
    [((None,), "gate", "unrated"), ((150, None), "gate", "stronger"), ((150, None), "manual", "unrated")],
)
def test_an_unrated_champion_keeps_an_earlier_gain_only_if_it_passed_the_gate(wins, kind, change):
    result = compare(night_with(*wins, kind=kind))
    assert (result.change, result.has_unrated_champion) == (change, True)


def test_an_unrated_start_supports_no_claim():
    assert compare(night_with(None, 150), hour=1.5).change == "unrated"


def test_a_rollback_takes_the_gain_back():
    night = night_with(150)
    night.crown(GAME, night.learners[GAME].reigns[0].sha256, 2, "rollback")
    assert (compare(night).change, compare(night).new_champions) == ("no_measured_gain", 0)
    assert compare(night, hour=1.5).change == "weaker"


def test_elo_decides_where_win_rates_are_saturated():
    assert rating_for_wins(GAME, 198).vs_bundled.low < rating_for_wins(GAME, 194).vs_bundled.high
    assert compare(night_with(194, 198), hour=1.5).change == "stronger"


def test_a_long_curve_keeps_both_ends():
    curve = compare(night_with(*[120] * 40, 150)).curve
    assert (len(curve), curve[0].share, curve[-1].share) == (CURVE_POINTS_MAX, 0.5, 0.75)


def test_the_change_of_elo_comes_from_the_match_that_shows_the_gain():
    night = night_with()
    digest = night.promote(GAME, 1, 130)
    ratings = night.learners[GAME].ladder_ratings
    ratings[digest] = ratings[digest].model_copy(update={"elo": rating_for_wins(GAME, 98).elo})
    assert (compare(night).change, round(compare(night).elo_change)) == ("stronger", 108)


def summarize_game(change, then=None, now=None, game=GAME, **fields):
    """`then` and `now` are wins in 200 games against the bundled net."""
    results = {name: rating_for_wins(game, wins).vs_bundled for name, wins in (("then", then), ("now", now)) if wins}
    return GameSummary(
        game=game,
        change=change,
        change_text=change,
        trend="unclear",
        trend_text="unclear",
        dollars=None,
        **results,
        **fields,
    )


@pytest.mark.parametrize(
    ("game", "detail"),
    [
        ({"change": "unrated", "new_champions": 2}, "2 new champions."),
        ({"change": "behind", "now": 40, "new_champions": 1}, "1 new champion."),
        ({"change": "no_measured_gain", "then": 100, "now": 100, "has_unrated_champion": True}, "No new champions."),
        ({"change": "weaker", "then": 100, "now": 40}, "went from 50 % to 20 %. The bundled net is still stronger."),
        (
            {"change": "stronger", "now": 140, "new_champions": 1, "has_unrated_champion": True},
            "1 new champion. The latest champion is not rated yet.",
        ),
    ],
)
def test_a_single_game_is_described_with_its_win_rates_and_caveats(game, detail):
    assert describe_strength_changes([summarize_game(**game)]).detail.endswith(detail)


def test_several_games_are_described_by_their_range_of_gains_and_their_exceptions():
    games = [
        summarize_game("stronger", now=120, elo_change=68),
        summarize_game("stronger", now=140, elo_change=151),
        summarize_game("weaker", now=40, elo_change=-200, game=OTHER_GAME),
        summarize_game("unrated", has_unrated_champion=True, game=GAME_OF_THREE),
    ]
    assert describe_strength_changes(games).detail == (
        "The measured gains are about 70 to 150 Elo. No new champions. Weaker than before: square8_2p. "
        "Below the bundled net: square8_2p. Latest champion not rated yet: square8_3p."
    )
    assert describe_strength_changes([summarize_game("no_champion")]).text == "No champion yet for hex8_2p."


def test_the_text_has_the_three_answers_and_a_line_for_each_rated_game():
    night = Night()
    night.train(GAME, (147,))
    night.train(OTHER_GAME, ())
    lines = format_summary(build_summary(night.inputs())).splitlines()
    assert lines[0].startswith("Strength: 1 of 2 games got stronger.")
    assert lines[-3:] == [
        "Wins against the bundled net, with 95 % intervals:",
        "hex8_2p: 50 % to 70 % (63-76), stronger, still gaining (+147 ± 52 Elo, strangers +73 ± 21)",
        "square8_2p: 50 % to 50 %, not tested yet, no clear trend",
    ]


@pytest.mark.parametrize(
    ("then", "now", "change", "elo_change"),
    [
        ({}, {"wins": 190, "elo": 1400}, "stronger", 400),
        ({"bound": "upper"}, {"wins": 190, "elo": 1400}, "stronger", None),
        ({}, {"wins": 190, "elo": 1400, "bound": "lower"}, "stronger", None),
        ({}, {"wins": 10, "elo": 600}, "weaker", -400),
        ({}, {"wins": 95, "elo": 990}, "no_measured_gain", None),
        ({"wins": 40}, {"wins": 40}, "no_measured_gain", None),
    ],
)
def test_a_change_of_elo_is_shown_only_if_it_is_measured_and_not_a_bound(then, now, change, elo_change):
    night = Night()

    def crown(hour, wins=100, **fields):
        rating = rating_for_wins(GAME, wins).model_copy(update={"elo": 1000} | fields)
        night.crown(GAME, night.add_net(GAME, hour, NetStatus.PROMOTED), hour, "manual", rating)

    crown(-2, wins=10, elo=500)
    crown(-1, **then)
    crown(1, **now)
    comparison = compare_strength(night.learners[GAME], night.start)
    assert (comparison.change, comparison.elo_change) == (change, elo_change)
    assert (comparison.new_champions, len(comparison.curve), comparison.is_partial) == (1, 2, False)


@pytest.mark.parametrize(
    ("has_adopted", "wins", "elo_bonus", "change"),
    [(False, 105, 0, "no_measured_gain"), (False, 160, 0, "stronger"), (True, 105, 500, "no_measured_gain")],
)
def test_the_direct_match_decides_whether_a_champion_has_passed_the_bundled_net(has_adopted, wins, elo_bonus, change):
    night = Night()
    if has_adopted:
        night.adopt(GAME)
    rating = rating_for_wins(GAME, wins)
    rating = rating.model_copy(update={"elo": rating.elo + elo_bonus})
    for hour in (1, 2):
        night.crown(GAME, night.add_net(GAME, hour, NetStatus.PROMOTED), hour, "manual", rating)
    assert compare_strength(night.learners[GAME], night.start).change == change
