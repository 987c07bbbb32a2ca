"""What both versions of the search do with evaluations and restrictions."""

import numpy as np
import pytest

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game import GameBatch
from ringrift_core.search.evaluator import UniformEvaluator
from ringrift_core.search.gumbel import GumbelSearch, GumbelSettings

SLOT = np.arange(1)


def begin(search, evaluator_number=0):
    search.begin(SLOT, GameBatch.start("hex8_2p", 1).states, np.array([2]), np.array([1]), judges=evaluator_number)


@pytest.fixture
def search():
    search = GumbelSearch(GameBatch.start("hex8_2p", 1).board, 2, 1, GumbelSettings(cache_entries=64))
    begin(search)
    return search


@pytest.mark.parametrize("field", ["logits", "values"])
def test_an_evaluation_that_is_not_finite_is_refused(search, field):
    evaluation = UniformEvaluator().evaluate(search.collect_positions(SLOT))
    getattr(evaluation, field)[0] = np.nan
    with pytest.raises(InvalidArgumentError, match="NaN or infinite"):
        search.feed_evaluation(evaluation)


def test_an_evaluation_is_accepted_only_once(search):
    evaluation = UniformEvaluator().evaluate(search.collect_positions(SLOT))
    search.feed_evaluation(evaluation)
    with pytest.raises(InvalidArgumentError, match=r"expected \(\(0,\), \(0, 2\)\)"):
        search.feed_evaluation(evaluation)


def test_cached_evaluations_serve_only_the_evaluator_that_made_them(search):
    search.run(UniformEvaluator(), SLOT)
    begin(search)
    assert len(search.collect_positions(SLOT)) == 0
    begin(search, evaluator_number=1)
    assert len(search.collect_positions(SLOT)) == 1


def test_the_restriction_of_an_abandoned_search_does_not_bind_the_next(search):
    search.restrict_root(0, {3: 0.0})
    begin(search)
    search.run(UniformEvaluator(), SLOT)
    assert search.prior(0) == pytest.approx(1 / 183)
