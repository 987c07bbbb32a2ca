"""Results against the bundled net, and how ratings are written."""

import pytest
from pydantic import ValidationError

from ringrift_core.evaluation.ratings.estimates import BundledNetResult

FIELDS = {"opponent": "expert-v3", "games": 200, "wins": 80, "share": 0.4, "low": 0.3, "high": 0.5, "even_share": 0.5}


@pytest.mark.parametrize("changes", [{"wins": 81}, {"low": 0.6}])
def test_a_result_that_contradicts_itself_is_refused(changes):
    with pytest.raises(ValidationError, match="does not match"):
        BundledNetResult(**FIELDS | changes)


@pytest.mark.parametrize(("even_share", "end"), [(0.5, "200 games)"), (0.25, "an equal net wins 25 %)")])
def test_the_even_share_is_mentioned_only_with_more_than_two_players(even_share, end):
    assert BundledNetResult(**FIELDS | {"even_share": even_share}).summary.endswith(end)
