"""Checks whether one rating per agent explains the games: tests the residuals and counts cycles of agents.

In a cycle, each of three agents beats the next. Both figures are warnings, not verdicts: a small p value means that
strengths are not transitive, or that some games come from a faulty player. Openings played in every rotation make
residuals smaller than independent games would, never larger.
"""

from dataclasses import dataclass

import numpy as np
import numpy.typing as npt
from scipy.special import chdtrc

from ringrift_core.evaluation.confidence_intervals import Z
from ringrift_core.evaluation.ratings.joint_fit import FittedRatings
from ringrift_core.evaluation.ratings.plackett_luce import FloatArray, IndexArray

# A lineup is tested only if each agent expects this many wins. With fewer, its residual is not chi-square distributed.
EXPECTED_MIN = 5.0
FREEDOM_MIN = 0.5  # with fewer degrees of freedom the fit would explain any result
NOBODY = -1  # marks an empty cell of a lineup


@dataclass(frozen=True, slots=True)
class GoodnessOfFit:
    """How well the ratings explain the games."""

    chi_square: float
    freedom: float  # degrees of freedom, without those that the fit uses up
    p_value: float | None  # None: too few games for a test
    worst: tuple[str, ...]  # agents of the lineup with the least probable residual; empty where p_value is None
    triads: int  # cycles of three agents, each of which beats the next
    sure_triads: int  # the cycles in which all three leads are significant at 95 %


@dataclass(frozen=True, slots=True)
class _FinishPlaceArrays:
    """The finishes as arrays; places are by seat."""

    agents: IndexArray  # [finishes, players]
    places: IndexArray  # [finishes, players]
    counts: FloatArray  # [finishes]


@dataclass(frozen=True, slots=True)
class _LineupSums:
    """Sums by lineup, which is a set of agents that met in a game; a cell is one agent of a lineup."""

    members: IndexArray  # [lineups, players], filled up with NOBODY
    expected: FloatArray  # [lineups, players] first places
    residuals: FloatArray  # [lineups, players] first places beyond the expected ones
    covariance: FloatArray  # [lineups, players, players] covariance of first places
    slopes: FloatArray  # [lineups, players, seats] derivatives of the expected first places by seat advantage


def check_fit(ratings: FittedRatings) -> GoodnessOfFit:
    """Compare the games with the results that the ratings predict."""
    finishes = ratings.tally.finishes
    agent_index = {agent: index for index, agent in enumerate(ratings.agents)}
    games = _FinishPlaceArrays(
        np.array([[agent_index[agent] for agent in finish.agents] for finish in finishes], np.int64),
        np.array([finish.places for finish in finishes], np.int64),
        np.array(list(finishes.values()), np.float64),
    )
    triads, sure_triads = _count_cyclic_triads(games, len(agent_index))
    statistic, freedom, worst = _chi_square_test(_sum_by_lineup(games, ratings), ratings)
    p_value = float(chdtrc(freedom, max(0.0, statistic))) if freedom else None
    return GoodnessOfFit(statistic, freedom, p_value, worst, triads, sure_triads)


def _sum_by_lineup(games: _FinishPlaceArrays, ratings: FittedRatings) -> _LineupSums:
    """Sum up first places by lineup; copies of an agent share one cell."""
    members, lineup = np.unique(_distinct_agents(games.agents), axis=0, return_inverse=True)
    rows, players = games.agents.shape
    all_rows = np.arange(rows)
    counts = games.counts[:, None]
    # The cell of each seat is one-hot, in the shape [finishes, seats, cells].
    cell_of_seat = (games.agents[:, :, None] == members[lineup][:, None, :]).astype(np.float64)

    # The model's probability of first place, by seat and then by cell.
    strengths = ratings.strengths.agents[games.agents] + ratings.strengths.seats
    odds = np.exp(strengths - strengths.max(axis=1, keepdims=True))
    seat_probs = odds / odds.sum(axis=1, keepdims=True)
    probs = np.einsum("nsc,ns->nc", cell_of_seat, seat_probs)

    # The winner is one multinomial draw from these probabilities.
    residuals = counts * (cell_of_seat[all_rows, games.places.argmin(axis=1)] - probs)
    covariance = np.eye(players) * probs[:, None, :] - probs[:, :, None] * probs[:, None, :]
    slopes = (cell_of_seat - probs[:, None, :]).transpose(0, 2, 1) * seat_probs[:, None, :]
    return _LineupSums(
        members,
        _group_sum(counts * probs, lineup, len(members)),
        _group_sum(residuals, lineup, len(members)),
        _group_sum(counts[:, :, None] * covariance, lineup, len(members)),
        _group_sum(counts[:, :, None] * slopes, lineup, len(members)),
    )


def _group_sum(values: FloatArray, lineup: IndexArray, lineups: int) -> FloatArray:
    total = np.zeros((lineups, *values.shape[1:]))
    np.add.at(total, lineup, values)
    return total


def _chi_square_test(lineups: _LineupSums, ratings: FittedRatings) -> tuple[float, float, tuple[str, ...]]:
    """Chi-square of the first places, its degrees of freedom, and the agents of the worst lineup.

    The winners of games are independent, so the covariance in a lineup is exact. The residuals are smaller than that,
    because the ratings are fitted to the same games, but only in part, because lower places and other lineups also
    determine the fit. Their sum is therefore distributed as a weighted sum of chi-squares, which is approximated by a
    single one with the same mean and variance (Satterthwaite 1946).
    """
    member_counts = (lineups.members != NOBODY).sum(axis=1)
    is_tested = (member_counts > 1) & ((lineups.expected >= EXPECTED_MIN) | (lineups.members == NOBODY)).all(axis=1)

    # Each lineup's statistic is its squared residuals, scaled by their covariance.
    inverse = np.linalg.pinv(lineups.covariance[is_tested], hermitian=True)
    statistics = np.einsum("ti,tij,tj->t", lineups.residuals[is_tested], inverse, lineups.residuals[is_tested])
    cells = int((member_counts[is_tested] - 1).sum())

    # The fit uses up trace(leverage) of the degrees of freedom.
    leverage = ratings.strengths.covariance @ _fisher_information(lineups, is_tested, inverse, len(ratings.agents))
    mean = cells - float(np.trace(leverage))
    if mean < FREEDOM_MIN:
        return 0.0, 0.0, ()
    half_variance = cells - 2 * float(np.trace(leverage)) + float(np.sum(leverage * leverage.T))

    p_values = chdtrc(member_counts[is_tested] - 1, statistics.clip(min=0))
    worst = lineups.members[is_tested][p_values.argmin()]
    names = tuple(ratings.agents[agent] for agent in sorted(worst) if agent != NOBODY)

    # Rescale the sum so that its variance is twice its mean, as for a chi-square distribution.
    return float(statistics.sum()) * mean / half_variance, mean * mean / half_variance, names


def _fisher_information(
    lineups: _LineupSums, is_tested: npt.NDArray[np.bool_], inverse: FloatArray, agents: int
) -> FloatArray:
    """Fisher information of the first places in the used lineups, [agents + players, agents + players]."""
    players = lineups.members.shape[1]
    parameters = agents + players
    covariance = lineups.covariance[is_tested]
    slopes = lineups.slopes[is_tested]
    agent = np.where(lineups.members[is_tested] == NOBODY, 0, lineups.members[is_tested])  # empty cells add 0
    seat = np.broadcast_to(agents + np.arange(players), agent.shape)

    information = np.zeros(parameters * parameters)
    for rows, columns, values in (
        (agent, agent, covariance),
        (agent, seat, slopes),
        (seat, agent, slopes.transpose(0, 2, 1)),
        (seat, seat, slopes.transpose(0, 2, 1) @ inverse @ slopes),
    ):
        flat_indices = (rows[:, :, None] * parameters + columns[:, None, :]).ravel()
        information += np.bincount(flat_indices, values.ravel(), parameters * parameters)
    return information.reshape(parameters, parameters)


def _distinct_agents(agents: IndexArray) -> IndexArray:
    """The distinct agents of each row, in descending order, filled up with NOBODY, [rows, players]."""
    ordered = np.sort(agents, axis=1)
    is_repeat = ordered[:, 1:] == ordered[:, :-1]
    ordered[:, 1:][is_repeat] = NOBODY
    return np.sort(ordered, axis=1)[:, ::-1]


def _count_cyclic_triads(games: _FinishPlaceArrays, agents: int) -> tuple[int, int]:
    """Count cycles of three agents that each finish ahead of the next more often than not, and the significant ones.

    A cycle is significant if all three leads are, at 95 %. A game with several copies of an agent counts once: by the
    share of the pairs of seats in which one agent was ahead of the other.
    """

    # Compute scores[a, b]: the number of games in which agent a finished ahead of agent b, with ties as one half.
    is_same_agent = games.agents[:, :, None] == games.agents[:, None, :]
    copies = is_same_agent.sum(axis=2)
    ahead = games.places[:, :, None] < games.places[:, None, :]
    tied = games.places[:, :, None] == games.places[:, None, :]
    score = games.counts[:, None, None] * (ahead + 0.5 * tied) / (copies[:, :, None] * copies[:, None, :])
    cells = (games.agents[:, :, None] * agents + games.agents[:, None, :])[~is_same_agent]
    scores = np.bincount(cells, score[~is_same_agent], agents * agents).reshape(agents, agents)

    # A sign test: between equal agents, the lead after n games has the standard deviation sqrt(n).
    lead = scores - scores.T
    is_significant = lead > Z * np.sqrt(scores + scores.T)
    return _count_three_cycles(lead > 0), _count_three_cycles(is_significant & (lead > 0))


def _count_three_cycles(beats: npt.NDArray[np.bool_]) -> int:
    """Count the cycles of length three. The trace of the cubed adjacency matrix counts each three times."""
    adjacency = beats.astype(np.float64)
    return round(float(np.trace(adjacency @ adjacency @ adjacency)) / 3)
