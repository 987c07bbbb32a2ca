"""The games of a chunk depend on the seed and on its position in the series, and on nothing that ran before."""

from dataclasses import replace

from ringrift_core.evaluation.matches.series import MatchSeries
from ringrift_core.evaluation.openings import OpeningBook
from tests.unit.evaluation.match_fixtures import weak


def test_chunks_are_reproducible_and_independent_even_with_the_same_opening():
    book = OpeningBook.of("hex8_2p")
    series = MatchSeries("row", weak("a"), weak("b"), book, book.draw(1, 1) * 2, seed=[1])
    first, second = series.play(0, 1), series.play(1, 2)
    assert first != second
    assert series.play(1, 2) == second
    assert replace(series, seed=[2]).play(1, 2) != second
