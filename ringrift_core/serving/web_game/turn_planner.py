"""TurnPlanner: checks that an online game lets the computer finish the turn that its search intends.

The search knows only our rules. Online, a computer player cannot skip a capture, and the game makes its claims and
payments. A turn that wins by our rules can then lose at once, and a person can set that trap in every game.
"""

from collections.abc import Generator, Sequence
from dataclasses import replace
from math import ceil, inf, log
from typing import NamedTuple

from ringrift_core.game.notation import Position
from ringrift_core.game.rules import array_layout as at
from ringrift_core.players.variety import is_board_empty
from ringrift_core.serving.search_scheduler import SearchQuery, SearchResult
from ringrift_core.serving.web_game.position_decoding import build_game
from ringrift_core.serving.web_game.request_schemas import WebCallerKind
from ringrift_core.serving.web_game.safe_moves import HangingMoveLookahead, explore_claims, list_accepted_moves

CONTINUATION_SIMS = 64  # the fewest simulations with which the turn solver has its full effort at the root
SEARCHES_MAX = 96  # after this many searches for one request, no further alternative is tried
LATE_SEARCHES_MAX = 12  # the same limit once the deadline has passed, when a search is a single evaluation
ENDINGS_MAX = 8  # most outcomes of a turn's claims and payments that are searched
TOLERANCE = 0.05  # in an even game, a turn may be worth this much less than expected without a search for another


class PlannedDecision(NamedTuple):
    """A decision, and each agent's win probability if the rest of the turn follows the game's restrictions."""

    decision: int
    chances: list[float]


class TurnPlanner:
    """Plans the rest of one turn. Its generators yield searches, as those of TierPlayer do."""

    def __init__(self, query: SearchQuery) -> None:
        """Create a planner for the position of a query that has `root_logits`."""
        self._query = query
        self._root = Position(query.game.board, query.game.row)
        self._agent_index = _get_moving_agent(self._root) - 1
        self._short_sims = min(query.sims, CONTINUATION_SIMS)
        self._searches_left = SEARCHES_MAX
        self.is_cut_short = False  # whether one of its searches was

    def revise(self, result: SearchResult) -> Generator[SearchQuery, SearchResult | None, PlannedDecision]:
        """Keep the decision that the query's search has chosen, or find one that is better under the restrictions."""
        root = self._root
        # The first placement is random. A game that asks for a claim leaves the later ones to the server too.
        if is_board_empty(root.board, root.state) or root.fields[at.PHASE] >= at.LINES:
            return PlannedDecision(result.best, result.values)
        return (yield from self._choose(root, self._query, result))

    def _choose(
        self, position: Position, query: SearchQuery, result: SearchResult
    ) -> Generator[SearchQuery, SearchResult | None, PlannedDecision]:
        """Try decisions in the search's order, until the best one so far is worth what it expects of the others."""
        assert query.root_logits is not None
        untried_logits = dict(query.root_logits)
        best_plan = yield from self._evaluate_choice(position, result)
        while self._is_below_expectation(best_plan, result) and len(untried_logits) > 1 and self._searches_left > 0:
            del untried_logits[result.best]
            # Halving the budget keeps the cost of all alternatives near that of the first search.
            query = replace(query, sims=max(query.sims // 2, self._short_sims), root_logits=dict(untried_logits))
            result = yield from self._search(query)
            if _get_expected_chances(result)[self._agent_index] > best_plan.chances[self._agent_index]:
                plan = yield from self._evaluate_choice(position, result)
                if plan.chances[self._agent_index] > best_plan.chances[self._agent_index]:
                    best_plan = plan
        return best_plan

    def _is_below_expectation(self, plan: PlannedDecision, result: SearchResult) -> bool:
        expected = _get_expected_chances(result)[self._agent_index]
        # The tolerance shrinks with the variance of the result, so that a likely win never replaces a certain one.
        return plan.chances[self._agent_index] < expected - TOLERANCE * 4 * expected * max(0.0, 1 - expected)

    def _evaluate_choice(
        self, position: Position, result: SearchResult
    ) -> Generator[SearchQuery, SearchResult | None, PlannedDecision]:
        branch = result.branches.get(result.best)
        if branch is not None and self._is_playable(position, branch.line):
            return PlannedDecision(result.best, branch.values)
        chances = yield from self._evaluate_position(self._play(position, result.best))
        return PlannedDecision(result.best, chances)

    def _is_playable(self, position: Position, line: Sequence[int]) -> bool:
        """Whether a principal variation reaches the end of the turn by decisions that the server can make."""
        for decision in line:
            if position.fields[at.PHASE] >= at.LINES or not _filter_playable(position, [decision]):
                return False
            position = self._play(position, decision)
            if self._has_turn_ended(position):
                return True
        return False

    def _evaluate_position(self, position: Position) -> Generator[SearchQuery, SearchResult | None, list[float]]:
        if self._has_turn_ended(position):
            return (yield from self._evaluate_ending(position))
        if position.fields[at.PHASE] >= at.LINES:
            return (yield from self._evaluate_claims(position))

        legal = position.legal_decisions()
        candidates = _filter_playable(position, legal) or list_accepted_moves(position, WebCallerKind.SERVER) or legal
        query = self._build_query(position)
        policy = yield from self._search(replace(query, sims=0))
        priors = dict(zip(policy.ids, policy.priors.tolist(), strict=True))
        query = replace(query, root_logits={decision: log(priors[decision]) for decision in candidates})
        result = yield from self._search(query)
        plan = yield from self._choose(position, query, result)
        return plan.chances

    def _evaluate_claims(self, position: Position) -> Generator[SearchQuery, SearchResult | None, list[float]]:
        """Assume the worst order of claims and payments, because the game's order is not part of its protocol."""
        endings = explore_claims(position).endings or [position]
        stride = ceil(len(endings) / ENDINGS_MAX)
        estimates = []
        for ending in endings[::stride]:
            chances = yield from self._evaluate_ending(ending)
            estimates.append(chances)
        return min(estimates, key=lambda chances: chances[self._agent_index])

    def _evaluate_ending(self, position: Position) -> Generator[SearchQuery, SearchResult | None, list[float]]:
        query = self._build_query(position)
        outcome = query.game.outcome
        if outcome is not None:
            return [float(agent == outcome.winner_agent) for agent in sorted(query.game.agent_of_seat)]
        result = yield from self._search(query)
        return result.values

    def _build_query(self, position: Position) -> SearchQuery:
        """Build a short, unrestricted search of the next decision with a choice."""
        game = build_game(position)
        game.advance()
        return replace(self._query, game=game, sims=self._short_sims, root_logits=None, variety_rng=None)

    def _search(self, query: SearchQuery) -> Generator[SearchQuery, SearchResult | None, SearchResult]:
        """Run a search. After the deadline, the net answers alone."""
        self._searches_left -= 1
        result = yield query
        self.is_cut_short |= result is None or result.is_cut_short
        if result is None:
            result = yield replace(query, sims=0, until=inf)
        assert result is not None, "a search without a deadline waits for its slot"
        if query.sims and not result.branches:
            self._searches_left = min(self._searches_left, LATE_SEARCHES_MAX)
        return result

    def _play(self, position: Position, decision: int) -> Position:
        """Return the position after a decision and the forced ones that follow it in this turn."""
        next_position = Position(position.board, position.state.copy())
        next_position.apply(decision)
        while not self._has_turn_ended(next_position) and len(legal := next_position.legal_decisions()) == 1:
            next_position.apply(legal[0])
        return next_position

    def _has_turn_ended(self, position: Position) -> bool:
        if position.fields[at.REASON] or position.fields[at.TURN] != self._root.fields[at.TURN]:
            return True
        return _get_moving_agent(position) != _get_moving_agent(self._root)  # after a swap


def _filter_playable(position: Position, decisions: Sequence[int]) -> list[int]:
    accepted = set(list_accepted_moves(position, WebCallerKind.SERVER))
    is_safe = HangingMoveLookahead(position, WebCallerKind.SERVER).avoids_hang
    return [decision for decision in decisions if decision in accepted and is_safe(decision)]


def _get_expected_chances(result: SearchResult) -> list[float]:
    branch = result.branches.get(result.best)
    return result.values if branch is None else branch.values


def _get_moving_agent(position: Position) -> int:
    return position.fields[at.AGENT + position.fields[at.PLAYER]]
