"""TierPlayer: chooses a decision at one difficulty. Its generators yield searches, as in move_response.py."""

from collections.abc import Generator, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from math import inf
from time import monotonic
from typing import NamedTuple

import numpy as np

from ringrift_core.game import Game
from ringrift_core.game.actions import ActionKind
from ringrift_core.game.notation import Position
from ringrift_core.game.rules import array_layout as at
from ringrift_core.players.factory import NamedEvaluator
from ringrift_core.players.policy_player import PLAUSIBLE_PRIOR_MIN
from ringrift_core.players.variety import is_board_empty
from ringrift_core.search.settings import NEWEST_SEARCH, default_settings
from ringrift_core.serving.search_scheduler import SearchQuery, SearchResult
from ringrift_core.serving.web_game.difficulty_ladder import DifficultyTier
from ringrift_core.serving.web_game.position_decoding import build_game
from ringrift_core.serving.web_game.reply_check import ReplyCheck
from ringrift_core.serving.web_game.request_schemas import WebCallerKind
from ringrift_core.serving.web_game.ring_race import WINNING_CHANCE, list_race_exits
from ringrift_core.serving.web_game.safe_moves import HangingMoveLookahead
from ringrift_core.serving.web_game.turn_planner import PlannedDecision, TurnPlanner

TOP_SETTINGS = default_settings(NEWEST_SEARCH)
SQUARE8_CENTRE = range(2, 6)
IMPLAUSIBLE_PENALTY = 1000.0  # subtracted from implausible logits, which then win only if all others hang the game


class ChosenDecision(NamedTuple):
    """A decision, each agent's win probability, and the simulations that were run."""

    decision: int
    chances: list[float]
    sims: int = 0
    is_search_cut_short: bool = False
    is_check_cut_short: bool = False
    continuation: Sequence[int] = ()  # the decisions that the search expects next


@dataclass(frozen=True, slots=True)
class TierPlayer:
    """A tier with its net, for one request."""

    tier: DifficultyTier
    net: NamedEvaluator
    deadline: float

    def choose(
        self, position: Position, accepted: list[int], caller: WebCallerKind, rng: np.random.Generator
    ) -> Generator[SearchQuery, SearchResult | None, ChosenDecision]:
        """Choose one of the accepted decisions, avoiding those that hang the web game if possible."""
        if self.tier.temperature is not None and not self.tier.is_top:
            openings = _tallest_central_placements(position, accepted)
            if openings:
                accepted = [int(rng.choice(openings))]
        if len(accepted) == 1:
            chances = yield from self.estimate_win_chances(position, sims=0)
            return ChosenDecision(accepted[0], chances)

        # Rank the decisions by the noisy policy, and keep the best safe ones. A top tier keeps all safe ones.
        game = build_game(position)
        policy = yield from self._run_net(game)
        scores = self._noisy_logits(policy, accepted, rng)
        ranking = sorted(scores, key=scores.__getitem__, reverse=True)
        count = len(ranking) if self.tier.is_top else self.tier.considered
        is_safe = HangingMoveLookahead(position, caller).avoids_hang
        candidates = list(islice(filter(is_safe, ranking), count)) or ranking[:count]
        if len(candidates) == 1:
            return ChosenDecision(candidates[0], policy.values)

        query = SearchQuery(game, self.net, self.tier.sims, self.deadline, {move: scores[move] for move in candidates})
        if self.tier.is_top:
            query = replace(query, settings=TOP_SETTINGS, variety_rng=rng, may_shorten=self.deadline < inf)
        choice = yield from self._search(query, caller, policy)
        if not self.tier.checked_replies:
            return choice

        # Racing on from behind loses for certain, whatever the net expects.
        exits = list_race_exits(position, candidates)
        chance = choice.chances[game.agent_of_seat[game.player - 1] - 1]
        if exits and choice.decision not in exits and chance < WINNING_CHANCE:
            query = replace(query, root_logits={move: scores[move] for move in exits})
            choice = yield from self._search(query, caller, policy)

        # If the next player would win at once, search again among the decisions that prevent it.
        check = ReplyCheck(position, caller, self.tier.checked_replies, self._is_check_late)
        if not check.is_safe(choice.decision, choice.continuation) and (defences := check.list_safe(candidates)):
            query = replace(query, root_logits={move: scores[move] for move in defences})
            choice = yield from self._search(query, caller, policy)
        return choice._replace(is_check_cut_short=choice.is_check_cut_short or check.is_cut_short)

    def _search(
        self, query: SearchQuery, caller: WebCallerKind, policy: SearchResult
    ) -> Generator[SearchQuery, SearchResult | None, ChosenDecision]:
        """Let a search choose among the query's decisions. Take the first if no slot is free before the deadline."""
        result = yield query
        if result is None:
            return ChosenDecision(next(iter(query.root_logits or ())), policy.values, is_search_cut_short=True)

        plan = PlannedDecision(result.best, result.values)
        planner = TurnPlanner(query)
        if self.tier.is_top and caller is WebCallerKind.SERVER:
            plan = yield from planner.revise(result)
        continuation = result.branches[plan.decision].line[1:] if plan.decision in result.branches else ()
        return ChosenDecision(*plan, result.sims, result.is_cut_short, planner.is_cut_short, continuation)

    def _is_check_late(self) -> bool:
        return monotonic() > self.deadline + self.tier.check_s

    def estimate_win_chances(
        self, position: Position, sims: int
    ) -> Generator[SearchQuery, SearchResult | None, list[float]]:
        """Estimate each agent's win probability at the next decision with a choice."""
        game = build_game(position)
        game.advance()
        outcome = game.outcome
        if outcome is not None:
            return [float(agent == outcome.winner_agent) for agent in sorted(game.agent_of_seat)]
        result = yield SearchQuery(game, self.net, sims, self.deadline)
        if result is None:
            result = yield from self._run_net(game)
        return result.values

    def _run_net(self, game: Game) -> Generator[SearchQuery, SearchResult | None, SearchResult]:
        result = yield SearchQuery(game, self.net, sims=0, until=inf)
        assert result is not None, "a search without a deadline waits for its slot"
        return result

    def _noisy_logits(self, policy: SearchResult, accepted: list[int], rng: np.random.Generator) -> dict[int, float]:
        """Return logits with Gumbel noise. The highest one of any subset is a sample of the policy on that subset."""
        scores = rng.gumbel(size=len(accepted))
        if self.tier.temperature is not None:
            priors = policy.priors[np.searchsorted(policy.ids, accepted)]
            scores = np.log(priors) + self.tier.temperature * scores
            if not self.tier.sims:
                scores[priors < PLAUSIBLE_PRIOR_MIN * priors.max()] -= IMPLAUSIBLE_PENALTY
        return dict(zip(accepted, scores.tolist(), strict=True))


def _tallest_central_placements(position: Position, accepted: list[int]) -> list[int]:
    """List the tallest central placements if this is the empty board of square8_2p, and otherwise nothing.

    In that position, expert-v1 starts an elimination race in a corner. It loses that race in turn 36, which is too far
    ahead for any search to see. The top tiers draw from all placements instead, as on every board.
    """
    board = position.board
    if (board.board_type, position.fields[at.SEATS], position.fields[at.PHASE]) != ("square8", 2, at.PLACEMENT):
        return []
    if not is_board_empty(board, position.state):
        return []

    ring_counts = {}
    for decision in accepted:
        action = board.decode(decision)
        if action.kind is ActionKind.PLACE and all(axis in SQUARE8_CENTRE for axis in board.cells[action.cell]):
            ring_counts[decision] = action.number
    return [decision for decision in ring_counts if ring_counts[decision] == max(ring_counts.values())]
