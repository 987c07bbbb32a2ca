"""Wins within a turn: which are found, and how they correct a search."""

import numpy as np
import pytest

from ringrift_core.game import GameBatch
from ringrift_core.game.rules import array_layout as at
from ringrift_core.search import win_finder
from ringrift_core.search.evaluator import UniformEvaluator
from ringrift_core.search.gumbel import GumbelSearch, GumbelSettings
from ringrift_core.search.win_finder import override_with_wins, winning_decision_mask
from tests.support.builders.forced_wins import winners
from tests.unit.search.fake_evaluators import late_states


def late_games(key):
    start, states = GameBatch.start(key, 1), late_states(key, 30, 1)
    return GameBatch(start.board, start.variant, states), np.arange(len(states))


def slow_wins(games, row):
    """Breadth first, with no limits, and without skipping forced decisions."""
    batch, agent, turn = games.copy([row]), games.deciding_agents([row])[0], games.states[row, at.TURN]
    wins, first = np.zeros(len(batch.legal().ids), bool), None
    while True:
        legal = batch.legal()
        parents = np.repeat(np.arange(len(batch)), np.diff(legal.offsets))
        batch, first = batch.copy(parents), np.arange(len(wins)) if first is None else first[parents]
        batch.apply(legal.ids.astype(np.int64))
        wins[first[batch.over & (winners(batch) == agent)]] = True
        unfinished = np.flatnonzero(~batch.over & (batch.states[:, at.TURN] == turn) & ~wins[first])
        if not len(unfinished):
            return wins
        batch, first = batch.copy(unfinished), first[unfinished]


@pytest.mark.parametrize("key", ["square8_2p", "hex8_3p", "hex8_4p"])
def test_all_wins_are_found_and_limits_never_invent_one(key, monkeypatch):
    games, rows = late_games(key)
    expected = np.concatenate([slow_wins(games, row) for row in rows])

    def found(tries, depth):
        monkeypatch.setattr(win_finder, "TRIES_MAX", tries)
        monkeypatch.setattr(win_finder, "WIN_DEPTH_MAX", depth)
        return set(np.flatnonzero(winning_decision_mask(games, rows)))

    assert winning_decision_mask(games, rows).sum() > 0.9 * expected.sum()
    every = found(10**7, 100)
    assert every == set(np.flatnonzero(expected))
    assert set() < found(2, 100) < every
    assert set() < found(10**7, 1) < every


def test_only_searches_with_a_win_are_corrected():
    games, rows = late_games("hex8_3p")
    search = GumbelSearch(games.board, 3, len(rows), GumbelSettings())
    search.begin(rows, games.states, np.full(len(rows), 2), rows + 1)
    before = search.run(UniformEvaluator(), rows)
    after, offsets, corrected = override_with_wins(before, games, rows), before.legal.offsets, 0
    for row in rows:
        wins, own = winning_decision_mask(games, rows[[row]]), slice(offsets[row], offsets[row + 1])
        if wins.any():
            assert after.target[own] == pytest.approx(wins / wins.sum())
            assert after.best[row] == after.drawn[row] in before.legal[row][wins]
            assert after.values[row, games.deciding_agents([row])[0] - 1] == after.values[row].sum() == 1
            corrected += before.best[row] not in before.legal[row][wins]
        else:
            assert np.array_equal(after.target[own], before.target[own])
            for name in ("values", "surprise", "best", "drawn"):
                assert np.array_equal(getattr(after, name)[row], getattr(before, name)[row])
    assert corrected


@pytest.mark.parametrize("find_wins", [False, True])
def test_corrected_searches_end_a_game_in_the_first_turn_that_can_be_won(find_wins):
    games = GameBatch.start("square8_2p", 8)
    search = GumbelSearch(games.board, 2, len(games), GumbelSettings())
    rng = np.random.default_rng(1)
    missed = 0
    while len(rows := np.flatnonzero(~games.over)):
        search.begin(rows, games.states[rows], np.full(len(rows), 2), rng.integers(1, 1 << 30, len(rows)))
        roots = search.run(UniformEvaluator(), rows)
        if find_wins:
            roots = override_with_wins(roots, games, rows)
        masks = np.split(winning_decision_mask(games, rows), roots.legal.offsets[1:-1])
        missed += sum(wins.any() and roots.best[i] not in roots.legal[i][wins] for i, wins in enumerate(masks))
        games.apply(roots.best, rows)
        games.advance()
    assert (missed == 0) == find_wins
