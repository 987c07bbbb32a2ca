"""A stored match has whole blocks of possible games."""

import pytest
from pydantic import ValidationError

from ringrift_core.evaluation.matches.match_file import StoredMatch
from tests.unit.evaluation.gate.stored_gauntlets import short_match


@pytest.mark.parametrize(("field", "message"), [("agents", "has 2 agents, not 1"), ("games", "incomplete")])
def test_a_match_without_one_of_its_agents_or_games_is_refused(field, message):
    fields = dict(short_match())
    with pytest.raises(ValidationError, match=message):
        StoredMatch(**fields | {field: fields[field][:1]})


@pytest.mark.parametrize(
    "changes",
    [{"rotation": 0}, {"opening": 9999}, {"winner": 2}, {"winner": 0, "ranks": (1,)}, {"winner": 0, "ranks": (2, 1)}],
)
def test_a_game_that_does_not_fit_its_block_is_named(changes):
    first, second = short_match().games
    with pytest.raises(ValidationError, match="game 1 has"):
        StoredMatch(**dict(short_match()) | {"games": (first, second.model_copy(update=changes))})
