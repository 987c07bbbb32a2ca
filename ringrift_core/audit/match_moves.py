"""Checks that the named agents really made the decisions in stored games, by recomputing them.

A search of a fixed length without noise finds the same decision again, except where two are almost equally good and
another machine has rounded differently. So a net's decision is a mismatch only if the new search gives it less than
VISIT_SHARE_MIN of the visits of its best one, and the heuristic's if another scores higher. Random decisions cannot be
audited. Search version 2 may spend nearly all visits on one of two equal decisions, or on one that it then refutes, so
there the values count too.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from time import monotonic

import numpy as np
import numpy.typing as npt

from ringrift_core.evaluation.matches.match_file import StoredGame
from ringrift_core.evaluation.matches.runner import MatchGameRecord
from ringrift_core.evaluation.openings import OpeningBook, play_openings
from ringrift_core.game import GameBatch
from ringrift_core.game.batch import Int16Array, IntArray, RaggedIds
from ringrift_core.players.baselines import to_evaluator_input
from ringrift_core.players.heuristic_scoring import HEURISTIC_V1, score_positions
from ringrift_core.players.names import parse_search_options
from ringrift_core.search.evaluator import Evaluator
from ringrift_core.search.factory import create_search
from ringrift_core.search.principal_variation import RootBranch
from ringrift_core.search.settings import NEWEST_SEARCH, GumbelSettings

VISIT_SHARE_MIN = 0.4  # of the most visits: with this many a decision was among the last four that the search compared
TIE_REGRET = 0.01  # in win probability; up to this a decision is as good as the best one, whatever its visits
REGRET_MAX = 0.1  # beyond this it is a mismatch, whatever its visits
SLOTS_MAX = 128  # positions searched at once
SLOTS_FIRST = 2  # under a time limit, until their speed is known: a huge net needs seconds for each
SEED = 1  # any: without noise it does not change the best decision

MismatchMask = npt.NDArray[np.bool_]
DecisionChecker = Callable[[GameBatch, IntArray], MismatchMask]  # takes positions and the decisions made in them


@dataclass(frozen=True, slots=True)
class MismatchCounts:
    """How many decisions were recomputed, and how many of them are mismatches."""

    decisions: int
    mismatches: int


def recompute_decisions(
    book: OpeningBook,
    games: Sequence[MatchGameRecord | StoredGame],
    checkers: Mapping[int, DecisionChecker],
    rng: np.random.Generator,
    seconds_max: float = math.inf,
) -> MismatchCounts:
    """Recompute the decisions of some players, by their number, in valid games that begin with openings of a book.

    They are taken in random order, and those that would need more than `seconds_max` are left out.
    """
    states, made, players = extract_decisions(book, games)
    board = (start := GameBatch.start(str(book.key), 1)).board
    variant = start.variant
    decisions = 0
    mismatches = 0
    began = monotonic()
    order = rng.permutation(len(made))
    done = 0
    count = SLOTS_MAX if math.isinf(seconds_max) else SLOTS_FIRST
    while done < len(order) and count > 0 and monotonic() - began <= seconds_max:
        batch = order[done : done + count]
        for player, checker in checkers.items():
            some = batch[players[batch] == player]
            if len(some):
                decisions += len(some)
                mismatches += int(checker(GameBatch(board, variant, states[some]), made[some]).sum())
        done = done + len(batch)
        spent_s = max(monotonic() - began, 1e-9)
        count = math.ceil(min(SLOTS_MAX, 2 * done, done * (seconds_max - spent_s) / spent_s))
    return MismatchCounts(decisions, mismatches)


def extract_decisions(
    book: OpeningBook, games: Sequence[MatchGameRecord | StoredGame]
) -> tuple[Int16Array, IntArray, IntArray]:
    """Replay games: all positions in which a player had a choice, the decisions made there, and the players."""
    batch = GameBatch.start(str(book.key), len(games))
    begun = play_openings(batch, [book.openings[game.opening] for game in games])
    at = np.array([len(decisions) for decisions in begun])  # number of the next decision of each game
    rotations = np.array([game.rotation for game in games])
    states = [batch.states[:0].copy()]
    made = [np.zeros(0, np.int64)]
    players = [np.zeros(0, np.int64)]
    while True:
        active = np.flatnonzero(~batch.over)
        at[active] += np.diff(batch.advance(active).offsets)  # forced decisions are recorded, too
        rows = active[~batch.over[active]]
        if not len(rows):
            return np.concatenate(states), np.concatenate(made), np.concatenate(players)
        agents = batch.agent_of_seat[rows, batch.mover[rows].astype(np.int64) - 1].astype(np.int64)
        states.append(batch.states[rows])
        made.append(np.array([games[row].decisions[at[row]] for row in rows]))
        players.append((agents - 1 + rotations[rows]) % book.key.players)
        batch.apply(made[-1], rows)
        at[rows] += 1


def make_search_checker(
    evaluator: Evaluator, sims: int, version: int = NEWEST_SEARCH, options: Sequence[str] = ()
) -> DecisionChecker:
    """A checker for an agent that searches with this many simulations."""
    settings = parse_search_options(options, version)

    def check(batch: GameBatch, made: IntArray) -> MismatchMask:
        slots = np.arange(len(batch))
        search = create_search(batch.board, batch.variant.players, len(batch), settings)
        search.begin(slots, batch.states, np.full(len(batch), sims), np.full(len(batch), SEED), noise=False)
        roots = search.run(evaluator, slots)
        if version == GumbelSettings.VERSION:
            return _is_below_best(roots.legal, roots.visits, made, VISIT_SHARE_MIN)
        agents = batch.agent_of_seat[slots, batch.mover - 1]
        mismatches: MismatchMask = made != roots.best
        for slot in np.flatnonzero(mismatches).tolist():
            branches = search.root_branches(slot)
            mismatches[slot] = not _is_near_best(branches.get(made[slot]), branches.get(roots.best[slot]), agents[slot])
        return mismatches

    return check


def _is_near_best(played: RootBranch | None, best: RootBranch | None, agent: int) -> bool:
    if played is None or best is None:
        return False
    regret = best.values[agent - 1] - played.values[agent - 1]
    return regret <= (REGRET_MAX if played.visits >= VISIT_SHARE_MIN * best.visits else TIE_REGRET)


def either_agent_checker(first: DecisionChecker, second: DecisionChecker) -> DecisionChecker:
    """A checker for an agent that may be either of two: a decision is a mismatch only if it is one for both."""

    def check(batch: GameBatch, made: IntArray) -> MismatchMask:
        mismatches = first(batch, made)
        if len(rows := np.flatnonzero(mismatches)):
            mismatches[rows] = second(batch.copy(rows), made[rows])
        return mismatches

    return check


def find_heuristic_mismatches(batch: GameBatch, made: IntArray) -> MismatchMask:
    """The checker for the heuristic player."""
    positions = to_evaluator_input(batch, np.arange(len(batch)))
    return _is_below_best(positions.legal, score_positions(HEURISTIC_V1, positions).scores, made, 1)


def _is_below_best(legal: RaggedIds, scores: IntArray, made: IntArray, share: float) -> MismatchMask:
    """Whether the score of a decision is below a share of the highest one, for each position."""
    starts = legal.offsets[:-1]
    highest = np.maximum.reduceat(scores, starts)
    own = [scores[first + np.searchsorted(legal[i], made[i])] for i, first in enumerate(starts)]
    found: MismatchMask = np.array(own) < (highest if share == 1 else share * highest)
    return found
