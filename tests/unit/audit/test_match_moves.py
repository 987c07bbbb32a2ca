"""Which recorded decisions count as mismatches. The results of the searches are given."""

from types import SimpleNamespace

import numpy as np
import pytest

from ringrift_core.audit import match_moves
from ringrift_core.audit.match_moves import (
    MismatchCounts,
    either_agent_checker,
    extract_decisions,
    find_heuristic_mismatches,
    make_search_checker,
    recompute_decisions,
)
from ringrift_core.evaluation.openings import OpeningBook
from ringrift_core.game import GameBatch
from ringrift_core.game.batch import RaggedIds
from ringrift_core.players.baselines import HeuristicPlayer
from ringrift_core.search.principal_variation import RootBranch
from tests.support.system.module_clock import ModuleClock
from tests.unit.evaluation.match_fixtures import stored_match

# By decision. Agent 1 is to move.
BRANCHES = {
    10: RootBranch(100, [0.6, 0.2, 0.2], []),
    11: RootBranch(50, [0.55, 0.0, 0.45], []),
    12: RootBranch(50, [0.4, 0.3, 0.3], []),
    13: RootBranch(10, [0.595, 0.4, 0.005], []),
    14: RootBranch(10, [0.55, 0.2, 0.25], []),
}


class GivenSearch:
    """Finds BRANCHES in one position, and never visits decision 15."""

    def begin(self, *_, noise):
        assert not noise
        visits = np.array([*(branch.visits for branch in BRANCHES.values()), 0])
        self.roots = SimpleNamespace(
            legal=RaggedIds(np.arange(10, 16), np.array([0, 6])), visits=visits, best=np.array([10])
        )

    def run(self, *_):
        return self.roots

    def root_branches(self, _slot):
        return BRANCHES


@pytest.mark.parametrize(("version", "mismatches"), [(1, [13, 14, 15]), (2, [12, 14, 15])])
def test_search_1_is_checked_by_visits_and_search_2_also_by_values(monkeypatch, version, mismatches):
    monkeypatch.setattr(match_moves, "create_search", lambda *_: GivenSearch())
    check = make_search_checker(None, 220, version)
    position = GameBatch.start("hex8_3p", 1)
    assert [decision for decision in range(10, 16) if check(position, np.array([decision]))[0]] == mismatches


def test_a_decision_that_either_agent_would_make_matches():
    check = either_agent_checker(lambda _, made: made != 1, lambda _, made: made != 2)
    assert check(GameBatch.start("hex8_2p", 3), np.array([1, 2, 3])).tolist() == [False, False, True]


def test_the_heuristic_is_told_from_another_player():
    batch = GameBatch.start("hex8_2p", 8)
    batch.play_random(np.arange(1, 9), 10)
    batch.advance()
    chosen = HeuristicPlayer(np.random.default_rng(1), 0).choose(batch, np.arange(8))
    legal = batch.legal()
    assert not find_heuristic_mismatches(batch, chosen).any()
    assert find_heuristic_mismatches(batch, legal.ids[legal.offsets[:-1]]).sum() > 4


def test_each_decision_is_attributed_to_the_player_in_the_seat_of_that_rotation():
    book = OpeningBook.of("hex8_3p")
    states, _, players = extract_decisions(book, stored_match("hex8_3p", 1).games[1:2])
    start = GameBatch.start("hex8_3p", 1)
    movers = GameBatch(start.board, start.variant, states).mover
    assert set(zip(movers.tolist(), players.tolist(), strict=True)) == {(1, 1), (2, 2), (3, 0)}


@pytest.mark.parametrize(("limit_s", "sizes"), [(float("inf"), [30]), (1000, [2, 4, 12, 12]), (22, [2, 4, 5])])
def test_batches_grow_as_far_as_the_time_allows(monkeypatch, limit_s, sizes):
    clock = ModuleClock(monkeypatch, match_moves)
    decisions = GameBatch.start("hex8_2p", 30).states, np.arange(30), np.ones(30, int)
    monkeypatch.setattr(match_moves, "extract_decisions", lambda *_: decisions)
    batches = []

    def check(_positions, made):
        clock.sleep(2 * len(made))
        batches.append(len(made))
        return made >= 0

    counts = recompute_decisions(OpeningBook.of("hex8_2p"), [], {0: check, 1: check}, np.random.default_rng(1), limit_s)
    assert batches == sizes
    assert counts == MismatchCounts(sum(sizes), sum(sizes))
