"""A gauntlet result that contradicts itself is refused."""

import pytest
from pydantic import ValidationError

from ringrift_core.evaluation.gate.gauntlet_result import MatchupResult
from ringrift_core.evaluation.gate.roles import OpponentRole
from tests.unit.evaluation.gate.stored_gauntlets import matchup, short_gauntlet

WON = (0, 0, 50)
LOST = (50, 0, 0)
EVEN = (0, 2, 0)


@pytest.mark.parametrize(
    ("changes", "message"), [({"losses": 1}, "do not add up"), ({"share": 0.9}, "win rate does not match")]
)
def test_the_figures_of_a_matchup_must_agree(changes, message):
    with pytest.raises(ValidationError, match=message):
        MatchupResult(**dict(matchup(EVEN)) | changes)


@pytest.mark.parametrize(
    ("scores", "stems", "message"),
    [
        ([(0, 0, 0, 50)], "a", "different number of players"),
        ([WON, WON], "aa", "listed twice"),
        ([LOST, WON], "ab", "must stop at the first opponent"),
        ([WON, EVEN], "ab", "verdict does not follow"),
    ],
)
def test_a_pass_must_follow_from_distinct_matches_of_the_right_game(scores, stems, message):
    rows = [matchup(blocks, digit * 16) for blocks, digit in zip(scores, stems, strict=True)]
    with pytest.raises(ValidationError, match=message):
        short_gauntlet(rows=rows, verdict="passed")


def test_only_against_an_anchor_is_an_undecided_matchup_enough():
    assert [matchup(blocks, role=OpponentRole.ANCHOR).passes for blocks in (WON, EVEN, LOST)] == [True, True, False]
    assert [matchup(blocks, role=OpponentRole.CHAMPION).passes for blocks in (WON, EVEN, LOST)] == [True, False, False]
