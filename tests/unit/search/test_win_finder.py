"""Wins within a turn: which are found."""

import numpy as np
import pytest

from ringrift_core.game import GameBatch
from ringrift_core.game.rules import array_layout as at
from ringrift_core.search import win_finder
from ringrift_core.search.win_finder import winning_decision_mask
from tests.support.builders.forced_wins import winners
from tests.unit.search.fake_evaluators import late_states


def late_games(key):
    start, states = GameBatch.start(key, 1), late_states(key, 30, 1)
    return GameBatch(start.board, start.variant, states), np.arange(len(states))


def slow_wins(games, row):
    """Breadth first, with no limits, and without skipping forced decisions."""
    batch, agent, turn = games.copy([row]), games.agent_of_seat[row, games.mover[row] - 1], games.states[row, at.TURN]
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
