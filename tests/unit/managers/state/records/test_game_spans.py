"""The games of any period can be counted from a bounded record."""

import pytest

from managers.state.migrations.earlier_formats import EarlierState
from managers.state.migrations.state_migration import migrate_state
from managers.state.records.game_spans import SPANS_MAX, add_games, count_games_since
from managers.state.records.learners import Learner, SelfplayCount
from ringrift_core.units import HOUR_S
from tests.support.builders.cluster_state import GAME, START


def test_two_weeks_of_nights_fit_and_each_period_has_about_its_games():
    times = [START + hour * HOUR_S + step * 600 for hour in range(14 * 24) if hour % 24 < 10 for step in range(6)]
    spans = ()
    for now in times:
        spans = add_games(spans, 100, now)
    assert len(spans) == SPANS_MAX
    assert count_games_since(spans, 0.0) == (100 * len(times), True)
    for hours in (1, 12, 24, 7 * 24):
        since = times[-1] - hours * HOUR_S + 1
        assert count_games_since(spans, since).games == pytest.approx(100 * sum(at > since for at in times), rel=0.05)


def test_migrated_games_are_known_only_to_be_older_than_the_newest_of_them():
    learner = Learner(game=GAME, data={"a": SelfplayCount(games=500, newest_at=START)})
    spans = migrate_state(EarlierState(learners={GAME: learner})).learner(GAME).game_spans
    spans = add_games(spans, 7, START + 30)
    assert count_games_since(spans, START - 1) is None
    assert count_games_since(spans, START + 1) == (7, True)
