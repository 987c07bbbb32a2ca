"""Checks that the named agents really made the decisions in stored games, by recomputing them.

A search of a fixed length without noise finds the same decision again, except where two are almost equally good and
another machine has rounded differently. So a net's decision is a mismatch only if the new search gives it less than
VISIT_SHARE_MIN of the visits of its best one. The heuristic's decision is a mismatch if another one scores higher.
Random decisions cannot be audited. Search version 2 may spend nearly all visits on one of two equal decisions, or on
one that it then refutes, so for that version the values of the decisions are compared too.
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

# A decision with this share of the best one's visits was among the last four that the search compared.
VISIT_SHARE_MIN = 0.4
TIE_REGRET = 0.01  # a decision that loses at most this win probability matches, whatever its visits
REGRET_MAX = 0.1  # a decision that loses more is a mismatch, whatever its visits
SLOTS_MAX = 128  # positions searched at once
SLOTS_FIRST = 2  # the first batch under a time limit is small, because a huge net needs seconds per position
SEED = 1  # arbitrary, because without noise the seed does not change the best decision
ELAPSED_MIN_S = 1e-9  # keeps a measured speed finite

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
    """Recompute the decisions in some games, and count the mismatches.

    The games must be valid and begin with openings of `book`. `checkers` has a checker for each player to audit, by the
    player's index. Decisions are taken in random order until `seconds_max` is used up.
    """
    states, played_actions, players = extract_decisions(book, games)
    start = GameBatch.start(str(book.key), 1)
    started_at = monotonic()
    order = rng.permutation(len(played_actions))

    decisions = 0
    mismatches = 0
    rows_done = 0
    batch_size = SLOTS_MAX if math.isinf(seconds_max) else SLOTS_FIRST
    while rows_done < len(order) and batch_size > 0 and monotonic() - started_at <= seconds_max:
        rows = order[rows_done : rows_done + batch_size]
        for player, checker in checkers.items():
            player_rows = rows[players[rows] == player]
            if len(player_rows):
                positions = GameBatch(start.board, start.variant, states[player_rows])
                decisions += len(player_rows)
                mismatches += int(checker(positions, played_actions[player_rows]).sum())
        rows_done += len(rows)

        # Grow the batch, but not beyond what the remaining time allows at the speed so far.
        spent_s = max(monotonic() - started_at, ELAPSED_MIN_S)
        affordable_rows = rows_done * (seconds_max - spent_s) / spent_s
        batch_size = math.ceil(min(SLOTS_MAX, 2 * rows_done, affordable_rows))
    return MismatchCounts(decisions, mismatches)


def extract_decisions(
    book: OpeningBook, games: Sequence[MatchGameRecord | StoredGame]
) -> tuple[Int16Array, IntArray, IntArray]:
    """Replay games, and return the state, the action played and the player at each choice after the opening."""
    batch = GameBatch.start(str(book.key), len(games))
    opening_decisions = play_openings(batch, [book.openings[game.opening] for game in games])
    next_index = np.array([len(decisions) for decisions in opening_decisions])  # into each game's recorded decisions
    rotations = np.array([game.rotation for game in games])

    states = [batch.states[:0].copy()]
    played_actions = [np.zeros(0, np.int64)]
    players = [np.zeros(0, np.int64)]
    while True:
        active = np.flatnonzero(~batch.over)
        next_index[active] += np.diff(batch.advance(active).offsets)  # forced decisions are recorded, too
        rows = active[~batch.over[active]]
        if not len(rows):
            return np.concatenate(states), np.concatenate(played_actions), np.concatenate(players)

        agents = batch.agent_of_seat[rows, batch.mover[rows].astype(np.int64) - 1].astype(np.int64)
        states.append(batch.states[rows])
        played_actions.append(np.array([games[row].decisions[next_index[row]] for row in rows]))
        players.append((agents - 1 + rotations[rows]) % book.key.players)
        batch.apply(played_actions[-1], rows)
        next_index[rows] += 1


def make_search_checker(
    evaluator: Evaluator, sims: int, version: int = NEWEST_SEARCH, options: Sequence[str] = ()
) -> DecisionChecker:
    """Make a checker for an agent that searches with this many simulations."""
    settings = parse_search_options(options, version)

    def check(batch: GameBatch, played_actions: IntArray) -> MismatchMask:
        slots = np.arange(len(batch))
        search = create_search(batch.board, batch.variant.players, len(batch), settings)
        search.begin(slots, batch.states, np.full(len(batch), sims), np.full(len(batch), SEED), noise=False)
        roots = search.run(evaluator, slots)
        if version == GumbelSettings.VERSION:
            return _is_below_best(roots.legal, roots.visits, played_actions, VISIT_SHARE_MIN)

        agents = batch.agent_of_seat[slots, batch.mover - 1]
        mismatches: MismatchMask = played_actions != roots.best
        for slot in np.flatnonzero(mismatches).tolist():
            branches = search.root_branches(slot)
            played = branches.get(played_actions[slot])
            best = branches.get(roots.best[slot])
            mismatches[slot] = not _is_near_best(played, best, agents[slot])
        return mismatches

    return check


def _is_near_best(played: RootBranch | None, best: RootBranch | None, agent: int) -> bool:
    if played is None or best is None:
        return False
    regret = best.values[agent - 1] - played.values[agent - 1]
    return regret <= (REGRET_MAX if played.visits >= VISIT_SHARE_MIN * best.visits else TIE_REGRET)


def either_agent_checker(first: DecisionChecker, second: DecisionChecker) -> DecisionChecker:
    """Combine two checkers, so that a decision is a mismatch only if both say so."""

    def check(batch: GameBatch, played_actions: IntArray) -> MismatchMask:
        mismatches = first(batch, played_actions)
        rows = np.flatnonzero(mismatches)
        if len(rows):
            mismatches[rows] = second(batch.copy(rows), played_actions[rows])
        return mismatches

    return check


def find_heuristic_mismatches(batch: GameBatch, made: IntArray) -> MismatchMask:
    """Return which of the decisions `made` the heuristic scores below its best one."""
    positions = to_evaluator_input(batch, np.arange(len(batch)))
    return _is_below_best(positions.legal, score_positions(HEURISTIC_V1, positions).scores, made, 1)


def _is_below_best(legal: RaggedIds, scores: IntArray, played_actions: IntArray, share: float) -> MismatchMask:
    """Whether the score of a decision is below a share of the highest one, for each position."""
    starts = legal.offsets[:-1]
    highest = np.maximum.reduceat(scores, starts)
    played_scores = [scores[first + np.searchsorted(legal[i], played_actions[i])] for i, first in enumerate(starts)]
    thresholds = highest if share == 1 else share * highest
    is_below: MismatchMask = np.array(played_scores) < thresholds
    return is_below
