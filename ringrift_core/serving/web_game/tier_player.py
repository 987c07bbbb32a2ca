"""TierPlayer: chooses a decision at one difficulty. Its generators yield searches, as in move_response.py."""

from collections.abc import Generator
from dataclasses import dataclass, replace
from itertools import islice
from math import inf
from typing import NamedTuple

import numpy as np

from ringrift_core.game import Game
from ringrift_core.game.actions import ActionKind
from ringrift_core.game.notation import Position
from ringrift_core.game.rules import array_layout as at
from ringrift_core.players.factory import NamedEvaluator
from ringrift_core.players.policy_player import PLAUSIBLE_PRIOR_MIN
from ringrift_core.players.variety import is_board_empty, widen_root
from ringrift_core.search.settings import NEWEST_SEARCH, default_settings
from ringrift_core.serving.search_scheduler import SearchQuery, SearchResult
from ringrift_core.serving.web_game.difficulty_ladder import DifficultyTier
from ringrift_core.serving.web_game.position_decoding import build_game
from ringrift_core.serving.web_game.request_schemas import WebCallerKind
from ringrift_core.serving.web_game.safe_moves import HangingMoveLookahead
from ringrift_core.serving.web_game.turn_planner import TurnPlanner

TOP_SETTINGS = widen_root(default_settings(NEWEST_SEARCH))
SQUARE8_CENTRE = range(2, 6)
IMPLAUSIBLE_PENALTY = 1000.0  # subtracted from implausible logits, which then win only if all others hang the game


class ChosenDecision(NamedTuple):
    """A decision, each agent's win probability, and the simulations that were run."""

    decision: int
    chances: list[float]
    sims: int = 0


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

        # A search decides among them, unless no slot becomes free before the deadline.
        if len(candidates) > 1:
            root_logits = {decision: scores[decision] for decision in candidates}
            query = SearchQuery(game, self.net, self.tier.sims, self.deadline, root_logits)
            if self.tier.is_top:
                query = replace(query, settings=TOP_SETTINGS, variety_rng=rng, may_shorten=self.deadline < inf)
            result = yield query
            if result is not None and self.tier.is_top and caller is WebCallerKind.SERVER:
                plan = yield from TurnPlanner(query).revise(result)
                return ChosenDecision(plan.decision, plan.chances, result.sims)
            if result is not None:
                return ChosenDecision(result.best, result.values, result.sims)
        return ChosenDecision(candidates[0], policy.values)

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
