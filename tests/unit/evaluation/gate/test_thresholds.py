"""The table of the gate: documented numbers, the same odds for more players, rates that sum to 5 %."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringrift_core.errors import RulesError
from ringrift_core.evaluation.elo_conversion import to_multiplayer_win_rate
from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.evaluation.gate.sprt import Sprt
from ringrift_core.evaluation.gate.thresholds import (
    DEFAULT_THRESHOLDS,
    GAMES_MIN,
    GateThresholds,
    PassRule,
    alpha_for_nth_candidate,
    matchup_rules,
)

SHARES = {
    2: {"random": (0.85, 0.92), "heuristic": (0.6, 0.68), "champion": (0.5, 0.55), "anchor": (0.4498, 0.5)},
    3: {
        "random": (0.7391, 0.8519),
        "heuristic": (0.4286, 0.5152),
        "champion": (0.3333, 0.3793),
        "anchor": (0.2902, 0.3333),
    },
    4: {
        "random": (0.6538, 0.7931),
        "heuristic": (0.3333, 0.4146),
        "champion": (0.25, 0.2895),
        "anchor": (0.2142, 0.25),
    },
}


@pytest.mark.parametrize("players", [2, 3, 4])
def test_shares_are_those_of_the_table_at_the_same_odds(players):
    rows = matchup_rules(players)
    ablations = dict.fromkeys(("no_solver", "no_net"), SHARES[players]["heuristic"])
    assert {name: (round(row.h0, 4), round(row.h1, 4)) for name, row in rows.items()} == SHARES[players] | ablations
    assert all(row.opponent == name for name, row in rows.items())


def test_caps_and_what_an_undecided_test_means():
    assert [(row.cap, row.needs) for row in matchup_rules(3).values()] == [
        (300, PassRule.PROOF),
        (400, PassRule.PROOF),
        (400, PassRule.PROOF),
        (400, PassRule.PROOF),
        (2000, PassRule.PROOF),
        (400, PassRule.NO_DISPROOF),
    ]
    assert GAMES_MIN == 50


def test_h1_keeps_its_odds_ratio_under_an_override():
    """0.92 to 0.85 are odds 11.5 to 5.6667; at 0.9 that makes odds 9 * 2.02941."""
    rows = matchup_rules(2, GateThresholds(random=0.9, heuristic=0.5))
    assert (rows[OpponentRole.RANDOM].h0, round(rows[OpponentRole.RANDOM].h1, 4)) == (0.9, 0.9481)
    assert (rows[OpponentRole.HEURISTIC].h0, round(rows[OpponentRole.HEURISTIC].h1, 4)) == (0.5, 0.5862)
    assert rows[OpponentRole.CHAMPION] == matchup_rules(2)[OpponentRole.CHAMPION]
    assert round(matchup_rules(4, GateThresholds(random=0.9))[OpponentRole.RANDOM].h0, 4) == 0.75


@given(st.floats(0.001, 0.999), st.sampled_from([2, 3, 4]))
def test_every_override_makes_a_test(share, players):
    for row in matchup_rules(players, GateThresholds(share, share, share)).values():
        Sprt(row.h0, row.h1)


@pytest.mark.parametrize("wrong", [0.0, 1.0, -0.1, 1.5, float("nan"), 1 - 1e-16])
def test_a_threshold_that_is_no_share_is_refused(wrong):
    with pytest.raises(RulesError, match="a threshold must be a share"):
        matchup_rules(2, GateThresholds(heuristic=wrong))
    with pytest.raises(RulesError, match="leaves no higher win rate"):
        matchup_rules(2, GateThresholds(random=1 - 2e-16))


@pytest.mark.parametrize("players", [1, 5])
def test_other_numbers_of_players_are_refused(players):
    with pytest.raises(RulesError, match="2 to 4 players"):
        to_multiplayer_win_rate(0.5, players)
    with pytest.raises(RulesError, match="2 to 4 players"):
        matchup_rules(players, DEFAULT_THRESHOLDS)


def test_error_rates_of_a_reign_sum_to_the_whole():
    assert [round(alpha_for_nth_candidate(k), 6) for k in (1, 2, 20)] == [0.030396, 0.007599, 0.000076]
    total = sum(alpha_for_nth_candidate(k) for k in range(1, 200_000))
    assert 0.04999 < total <= 0.05
    assert alpha_for_nth_candidate(1, 0.1) == 2 * alpha_for_nth_candidate(1)


def test_candidates_are_counted_from_one():
    with pytest.raises(RulesError, match="numbers start at 1"):
        alpha_for_nth_candidate(0)
