"""Which games pass the filters of a list."""

import pytest

from ringrift_core.play.game_filter import GamesQuery, matches_query
from ringrift_core.play.schemas import GameRow
from ringrift_core.records.seat_info import SeatInfo

SEATS = (SeatInfo(name="person"), SeatInfo(name="winner", sha256="a" * 64), SeatInfo(name="loser", sha256="b" * 64))
ROW = GameRow(
    id="m", game="hex8_3p", kind="person", node="n1", at=50, seats=SEATS, winner=2, reason="ring", turns=9,
    searched=True, plies=40, surprise=70,
)  # fmt: skip


@pytest.mark.parametrize(
    ("passing", "failing"),
    [
        (GamesQuery(model="bb"), GamesQuery(model="cc")),
        (GamesQuery(after=(50, "l")), GamesQuery(after=(50, "m"))),
        (GamesQuery(plies_min=40), GamesQuery(plies_min=41)),
        (GamesQuery(plies_max=40), GamesQuery(plies_max=39)),
        (GamesQuery(surprise_min=70), GamesQuery(surprise_min=71)),
        (GamesQuery(model="aa", result="won"), GamesQuery(model="bb", result="won")),
        (GamesQuery(model="bb", result="lost"), GamesQuery(model="aa", result="lost")),
        (GamesQuery(result="ring"), GamesQuery(result="other")),
        (GamesQuery(result="won"), GamesQuery(result="territory")),
    ],
)
def test_each_filter_decides_alone(passing, failing):
    assert matches_query(ROW, passing)
    assert not matches_query(ROW, failing)
