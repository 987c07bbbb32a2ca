"""Computes Elo ratings of all agents of a configuration from all of its games at once (docs/design/evaluation.md).

It is one regularised Bradley-Terry or Plackett-Luce fit with a term per seat; the order of the games does not matter.
heuristic-v1 has 1200 Elo by definition, and the interval of an agent is relative to that anchor. To compare two agents
use `FittedRatings.difference`, because their errors are correlated.
"""

from dataclasses import dataclass
from enum import StrEnum
from functools import lru_cache
from itertools import pairwise, permutations
from math import sqrt

import numpy as np
from scipy.sparse import csr_array
from scipy.sparse.csgraph import connected_components

from ringrift_core.errors import InvalidArgumentError, PreconditionError
from ringrift_core.evaluation.confidence_intervals import Z
from ringrift_core.evaluation.elo_conversion import ELO_PER_UNIT
from ringrift_core.evaluation.ratings import plackett_luce
from ringrift_core.evaluation.ratings.outcomes import GameTally
from ringrift_core.players.names import HEURISTIC_V1_DIGEST
from ringrift_core.records.result_files import STEM_DIGITS

ANCHOR = f"{HEURISTIC_V1_DIGEST[:STEM_DIGITS]}:-"  # heuristic-v1 without a search
ANCHOR_ELO = 1200.0
VIRTUAL_DRAWS = 2.0  # the prior counts as this many draws of each agent against the mean of all agents
PRECISION_OF_A_DRAW = 0.25  # curvature of the log likelihood of one game between equals


class AnchorConnectivity(StrEnum):
    """How games connect an agent to the anchor or, if that did not play, to the agent with the most games."""

    MEASURED = "measured"  # chains of wins lead from the agent to the anchor and back
    ONE_SIDED = "one-sided"  # wins do not connect them in both directions, so the Elo gap depends on the prior
    UNCONNECTED = "unconnected"  # no chain of games connects them, so the rating is a guess


@dataclass(frozen=True, slots=True)
class Rating:
    """The rating of one agent."""

    agent: str
    elo: float
    se: float  # standard error in Elo, relative to the anchor or, without it, to the mean of all agents
    games: int
    wins: int  # first places
    link: AnchorConnectivity

    @property
    def confidence_half_width(self) -> float:
        """Half the 95 % interval, Elo."""
        return Z * self.se


@dataclass(frozen=True, slots=True, eq=False)
class FittedRatings:
    """The ratings of one configuration."""

    tally: GameTally
    agents: tuple[str, ...]  # ids, ascending
    links: tuple[AnchorConnectivity, ...]  # by agent
    strengths: plackett_luce.FittedStrengths

    @property
    def is_anchored(self) -> bool:
        """Whether heuristic-v1 played; otherwise the mean of the agents is 1200."""
        return ANCHOR in self.agents

    def ratings(self) -> list[Rating]:
        """The ratings of all agents, best first; equal ones are sorted by id."""
        games = self.tally.games_by_agent()
        wins = self.tally.wins_by_agent()
        ratings = []
        for number, agent in enumerate(self.agents):
            elo, se = self._elo_relative_to(number, self._anchor_weights())
            ratings.append(Rating(agent, ANCHOR_ELO + elo, se, games[agent], wins[agent], self.links[number]))
        return sorted(ratings, key=lambda rating: (-rating.elo, rating.agent))

    def difference(self, one: str, other: str) -> tuple[float, float]:
        """Elo of `one` minus Elo of `other`, and its standard error.

        Raises InvalidArgumentError for an unrated agent.
        """
        for agent in (one, other):
            if agent not in self.agents:
                raise InvalidArgumentError(f"agent {agent} has no rating in {self.tally.key}")
        weights = np.zeros(len(self.agents))
        weights[self.agents.index(other)] = 1
        return self._elo_relative_to(self.agents.index(one), weights)

    def seats(self) -> list[tuple[float, float]]:
        """For each starting seat, its advantage over the mean of the seats and the standard error of that, in Elo."""
        agents = len(self.agents)
        players = self.tally.key.players
        advantages = []
        for seat in range(players):
            contrast = np.zeros(agents + players)
            contrast[agents:] = -1 / players
            contrast[agents + seat] += 1
            advantages.append((ELO_PER_UNIT * float(self.strengths.seats[seat]), self._standard_error(contrast)))
        return advantages

    def _anchor_weights(self) -> plackett_luce.FloatArray:
        """Weights of the agents in the mean that has 1200 Elo: only the anchor or, without it, all agents equally."""
        if not self.is_anchored:
            return np.full(len(self.agents), 1 / len(self.agents))
        return np.array([float(agent == ANCHOR) for agent in self.agents])

    def _elo_relative_to(self, number: int, weights: plackett_luce.FloatArray) -> tuple[float, float]:
        """Return an agent's Elo minus the weighted mean Elo of all agents, and the standard error of that."""
        contrast = np.zeros(len(self.strengths.covariance))
        contrast[: len(self.agents)] = -weights
        contrast[number] += 1
        lead = float(contrast[: len(self.agents)] @ self.strengths.agents)
        return ELO_PER_UNIT * lead, self._standard_error(contrast)

    def _standard_error(self, contrast: plackett_luce.FloatArray) -> float:
        """Return the standard error, in Elo, of the sum of the parameters weighted by `contrast`."""
        return ELO_PER_UNIT * sqrt(max(0.0, float(contrast @ self.strengths.covariance @ contrast)))


def fit_ratings(tally: GameTally, virtual_draws: float = VIRTUAL_DRAWS) -> FittedRatings:
    """Fit ratings to all games of a tally. Raises PreconditionError if there are none.

    `virtual_draws` is the weight of the prior, and must be positive.
    """
    if not tally.finishes:
        raise PreconditionError(f"no games of {tally.key} to rate")
    agents = tuple(sorted({agent for finish in tally.finishes for agent in finish.agents}))
    rankings = build_tie_free_rankings(tally, agents)
    strengths = plackett_luce.fit_strengths(rankings, len(agents), virtual_draws * PRECISION_OF_A_DRAW)

    games = tally.games_by_agent()
    centre = ANCHOR if ANCHOR in agents else max(agents, key=lambda agent: games[agent])
    return FittedRatings(tally, agents, _anchor_connectivity(rankings, len(agents), agents.index(centre)), strengths)


def build_tie_free_rankings(tally: GameTally, agents: tuple[str, ...]) -> plackett_luce.Rankings:
    """Convert finishes to orders without ties; a tie counts in equal parts for each order that it allows."""
    agent_index = {agent: index for index, agent in enumerate(agents)}
    games: dict[tuple[tuple[int, ...], tuple[int, ...]], float] = {}
    for finish, count in tally.finishes.items():
        agent_by_seat = [agent_index[agent] for agent in finish.agents]
        orderings = _tie_orderings(finish.places)
        for seats in orderings:
            row = tuple([agent_by_seat[seat] for seat in seats]), seats
            games[row] = games.get(row, 0.0) + count / len(orderings)

    rows = np.array(list(games), np.int64)  # [orders, 2, players]
    weights = np.array(list(games.values()))
    sorted_rows = np.lexsort(rows.reshape(len(rows), -1).T[::-1])  # the order of the games must not change rounding
    return plackett_luce.Rankings(rows[sorted_rows, 0], rows[sorted_rows, 1], weights[sorted_rows])


@lru_cache(maxsize=128)  # four seats have 26 ways to share places below the first
def _tie_orderings(places: tuple[int, ...]) -> list[tuple[int, ...]]:
    """Every order of the seats, best first, that agrees with the places."""
    orders = permutations(range(len(places)))
    return [order for order in orders if all(places[ahead] <= places[behind] for ahead, behind in pairwise(order))]


def _anchor_connectivity(rankings: plackett_luce.Rankings, agents: int, centre: int) -> tuple[AnchorConnectivity, ...]:
    """How each agent is connected to `centre`.

    Without a prior only agents connected by wins both ways get finite ratings (Ford 1957).
    """
    # Build a graph with an edge from each agent to every agent that it has finished ahead of.
    first, second = np.triu_indices(rankings.agents.shape[1], 1)
    pairs = np.unique(rankings.agents[:, first].ravel() * agents + rankings.agents[:, second].ravel())
    ahead, behind = np.divmod(pairs, agents)
    graph = csr_array((np.ones(len(ahead)), (ahead, behind)), shape=(agents, agents))
    _, weak_component = connected_components(graph, directed=False)
    _, strong_component = connected_components(graph, directed=True, connection="strong")

    def connectivity(agent: int) -> AnchorConnectivity:
        if strong_component[agent] == strong_component[centre]:
            return AnchorConnectivity.MEASURED
        if weak_component[agent] == weak_component[centre]:
            return AnchorConnectivity.ONE_SIDED
        return AnchorConnectivity.UNCONNECTED

    return tuple(map(connectivity, range(agents)))
