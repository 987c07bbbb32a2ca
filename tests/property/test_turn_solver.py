"""The turn solver against an exhaustive search that uses only the public rules."""

import numpy as np
import pytest

from ringrift_core.errors import RulesError
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.game.rules import array_layout as at
from ringrift_core.players.baselines import pick_random_legal_ids
from ringrift_core.search.kernels.turn_solver import NO_WIN, UNKNOWN, WIN
from ringrift_core.search.win_finder import solve_positions
from tests.property import SCALE

POSITIONS_MAX = 3000  # at one depth of an exhaustive search; larger turns are left out


def sample_positions(key, games, last):
    """The last positions of random games, forced ones included."""
    rng, batch = np.random.default_rng(list(key.encode())), GameBatch.start(key, games)
    history = [[] for _ in range(games)]
    while len(rows := np.flatnonzero(~batch.over)):
        for row, state in zip(rows, batch.states[rows], strict=True):
            history[row].append(state)
        batch.apply(pick_random_legal_ids(batch.legal(rows), rng), rows)
    return GameBatch(batch.board, batch.variant, np.concatenate([states[-last:] for states in history]))


def search_exhaustively(batch):
    seat, turn = batch.mover[0], batch.states[0, at.TURN]
    while len((legal := batch.legal()).ids) <= POSITIONS_MAX:
        batch = batch.copy(np.repeat(np.arange(len(batch)), np.diff(legal.offsets)))
        batch.apply(legal.ids.astype(np.int64))
        if (batch.winner == seat).any():
            return WIN
        unfinished = np.flatnonzero(~batch.over & (batch.states[:, at.TURN] == turn))
        if not len(unfinished):
            return NO_WIN
        batch = batch.copy(unfinished)
    return UNKNOWN


@pytest.mark.parametrize("key", list(map(str, CONFIG_KEYS)))
def test_the_solver_agrees_with_exhaustive_search(key):
    is_small = "8_" in key
    batch = sample_positions(key, (10 if is_small else 6) * SCALE, 50 if is_small else 8)
    expected = np.array([search_exhaustively(batch.copy([row])) for row in range(len(batch))])
    states, expected = batch.states[expected != UNKNOWN], expected[expected != UNKNOWN]
    assert set(expected) == {WIN, NO_WIN}
    assert solve_positions(batch.board, batch.variant.players, states, 1 << 18).tolist() == expected.tolist()
    for effort in (1, 4, 16):
        verdicts = solve_positions(batch.board, batch.variant.players, states, effort)
        assert ((verdicts == expected) | (verdicts == UNKNOWN)).all()


@pytest.mark.parametrize("effort", [1, 16])
def test_a_verdict_does_not_depend_on_earlier_positions(effort):
    batch = sample_positions("square8_3p", 20, 200)
    verdicts = solve_positions(batch.board, 3, batch.states, effort)
    assert set(verdicts) == {WIN, NO_WIN, UNKNOWN}
    assert verdicts.tolist() == solve_positions(batch.board, 3, batch.states[::-1], effort)[::-1].tolist()


@pytest.mark.parametrize(("players", "effort"), [(3, 1), (2, 0), (2, 1 << 40)])
def test_states_of_another_game_and_impossible_efforts_are_refused(players, effort):
    batch = GameBatch.start("hex8_2p", 1)
    with pytest.raises(RulesError, match="the solver needs"):
        solve_positions(batch.board, players, batch.states, effort)
