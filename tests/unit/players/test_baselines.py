"""Players: they choose what is legal, break ties by their generator, and are as strong as they should be."""

import numpy as np
import pytest

from ringrift_core.evaluation.matches.runner import MatchResult, play_match
from ringrift_core.evaluation.openings import random_openings
from ringrift_core.game import GameBatch
from ringrift_core.game.batch import RaggedIds
from ringrift_core.players.baselines import (
    ArgmaxPolicyPlayer,
    GreedyPlayer,
    HeuristicPlayer,
    Player,
    RandomPlayer,
    argmax_legal_ids,
    to_evaluator_input,
)
from ringrift_core.players.heuristic_scoring import HeuristicEvaluator
from ringrift_core.players.search_player import SearchPlayer
from tests.property.programs.random_games import random_batch


def generator(seed: int = 1) -> np.random.Generator:
    return np.random.default_rng(seed)


def match(key: str, seated: list[Player], games: int) -> MatchResult:
    return play_match(key, seated, random_openings(key, games // len(seated), 1))


def players() -> list[Player]:
    return [
        RandomPlayer(generator()),
        GreedyPlayer(generator()),
        HeuristicPlayer(generator()),
        HeuristicPlayer(generator(), epsilon=0.5),
        ArgmaxPolicyPlayer("policy", HeuristicEvaluator(), generator()),
    ]


@pytest.mark.parametrize("key", ["square8_2p", "hex8_3p"])
def test_every_choice_is_legal(key):
    batch = random_batch(key, 8, 1, 25)
    batch.advance()
    rows = np.flatnonzero(~batch.over)[::2]
    legal = batch.legal(rows)
    for player in players():
        chosen = player.choose(batch, rows)
        assert chosen.dtype == np.int64
        assert all(chosen[i] in legal[i] for i in range(len(rows)))


def test_the_best_of_each_list_is_found_and_ties_are_broken_evenly():
    legal = RaggedIds(np.array([5, 7, 9, 1, 2], np.uint16), np.array([0, 3, 5]))
    scores = np.array([3, 8, 8, 0, -1])
    rng = generator()
    seen = [argmax_legal_ids(legal, scores, rng).tolist() for _ in range(200)]
    assert {first for first, _ in seen} == {7, 9}
    assert 70 < sum(first == 7 for first, _ in seen) < 130
    assert {second for _, second in seen} == {1}


def test_the_policy_of_the_heuristic_evaluator_is_the_heuristic_player():
    batch = random_batch("hex8_2p", 16, 1, 40)
    batch.advance()
    rows = np.flatnonzero(~batch.over)
    np.testing.assert_array_equal(
        ArgmaxPolicyPlayer("policy", HeuristicEvaluator(), generator()).choose(batch, rows),
        HeuristicPlayer(generator()).choose(batch, rows),
    )


def test_epsilon_strays_that_often():
    batch = GameBatch.start("hex8_2p", 1000)
    rows = np.arange(1000)
    steady = HeuristicPlayer(generator()).choose(batch, rows)
    astray = HeuristicPlayer(generator(), epsilon=1.0).choose(batch, rows)
    favourites = set(steady.tolist())
    assert len(favourites) < 20
    assert len(set(astray.tolist())) > 100


@pytest.mark.parametrize(("board", "games"), [("square8", 40), ("hex8", 40), ("square19", 4), ("hexagonal", 4)])
def test_heuristic_beats_random(board, games):
    result = match(f"{board}_2p", [HeuristicPlayer(generator(1)), RandomPlayer(generator(2))], games)
    assert result.wins[0] >= 0.9 * games


@pytest.mark.parametrize(("players", "least"), [(3, 0.75), (4, 0.7)])
@pytest.mark.parametrize("board", ["square8", "hex8"])
def test_heuristic_beats_several_randoms(board, players, least):
    randoms = [RandomPlayer(generator(seed)) for seed in range(2, players + 1)]
    result = match(f"{board}_{players}p", [HeuristicPlayer(generator(1)), *randoms], 60)
    assert result.wins[0] >= least * len(result.games)


@pytest.mark.parametrize("board", ["square8", "hex8"])
def test_heuristic_beats_greedy_beats_random(board):
    result = match(f"{board}_2p", [HeuristicPlayer(generator(1)), GreedyPlayer(generator(2))], 40)
    assert result.wins[0] >= 28
    result = match(f"{board}_2p", [GreedyPlayer(generator(1)), RandomPlayer(generator(2))], 40)
    assert result.wins[0] >= 24


def test_decisions_of_the_first_turns_are_drawn_by_the_policy():
    start = GameBatch.start("hex8_2p", 2000)
    rows = np.arange(2000)
    logits = HeuristicEvaluator().evaluate(to_evaluator_input(start, rows[:1])).logits
    chances = np.exp(logits - logits.max()) / np.exp(logits - logits.max()).sum()
    likely = start.legal([0]).ids[np.argmax(chances)]
    drawn = ArgmaxPolicyPlayer("policy", HeuristicEvaluator(), generator(), drawn_turns=1).choose(start, rows)
    assert abs((drawn == likely).mean() - chances.max()) < 0.03
    assert len(set(drawn.tolist())) > 50
    later = random_batch("hex8_2p", 32, 1, 40)
    later.advance()
    rows = np.flatnonzero(~later.over)
    np.testing.assert_array_equal(
        ArgmaxPolicyPlayer("policy", HeuristicEvaluator(), generator(), drawn_turns=1).choose(later, rows),
        ArgmaxPolicyPlayer("policy", HeuristicEvaluator(), generator()).choose(later, rows),
    )


def test_a_search_draws_by_its_target_in_the_first_turns_only():
    def chosen(batch: GameBatch, turns: int) -> list[int]:
        rows = np.flatnonzero(~batch.over)
        player = SearchPlayer("search", HeuristicEvaluator(), 8, generator(), drawn_turns=turns)
        return [int(decision) for decision in player.choose(batch, rows)]

    start = GameBatch.start("hex8_2p", 40)
    assert len(set(chosen(start, 1))) > len(set(chosen(start, 0)))
    later = random_batch("hex8_2p", 8, 1, 40)
    later.advance()
    assert chosen(later, 1) == chosen(later, 0) != chosen(later, 1000)
