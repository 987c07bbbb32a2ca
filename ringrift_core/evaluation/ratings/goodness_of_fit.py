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

EXPECTED_MIN = 5.0  # expected wins of each agent in a lineup; with fewer its residual has no chi-square distribution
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
    sure_triads: int  # those in which each of the three is ahead with 95 % confidence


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
    number = {agent: index for index, agent in enumerate(ratings.agents)}
    games = _FinishPlaceArrays(
        np.array([[number[agent] for agent in finish.agents] for finish in finishes], np.int64),
        np.array([finish.places for finish in finishes], np.int64),
        np.array(list(finishes.values()), np.float64),
    )
    triads, sure = _count_cyclic_triads(games, len(number))
    statistic, freedom, worst = _chi_square_test(_sum_by_lineup(games, ratings), ratings)
    p_value = float(chdtrc(freedom, max(0.0, statistic))) if freedom else None
    return GoodnessOfFit(statistic, freedom, p_value, worst, triads, sure)


def _sum_by_lineup(games: _FinishPlaceArrays, ratings: FittedRatings) -> _LineupSums:
    """Sum up first places by lineup; copies of an agent share one cell."""
    members, lineup = np.unique(_distinct_agents(games.agents), axis=0, return_inverse=True)
    rows, players = games.agents.shape
    every = np.arange(rows)
    counts = games.counts[:, None]
    own = (games.agents[:, :, None] == members[lineup][:, None, :]).astype(np.float64)  # the cell of each seat
    sums = ratings.strengths.agents[games.agents] + ratings.strengths.seats
    odds = np.exp(sums - sums.max(axis=1, keepdims=True))
    by_seat = odds / odds.sum(axis=1, keepdims=True)
    probs = np.einsum("nsc,ns->nc", own, by_seat)
    misses = counts * (own[every, games.places.argmin(axis=1)] - probs)
    covariance = np.eye(players) * probs[:, None, :] - probs[:, :, None] * probs[:, None, :]
    slopes = (own - probs[:, None, :]).transpose(0, 2, 1) * by_seat[:, None, :]
    return _LineupSums(
        members,
        _group_sum(counts * probs, lineup, len(members)),
        _group_sum(misses, lineup, len(members)),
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
    seated = (lineups.members != NOBODY).sum(axis=1)
    used = (seated > 1) & ((lineups.expected >= EXPECTED_MIN) | (lineups.members == NOBODY)).all(axis=1)
    inverse = np.linalg.pinv(lineups.covariance[used], hermitian=True)
    statistics = np.einsum("ti,tij,tj->t", lineups.residuals[used], inverse, lineups.residuals[used])
    cells = int((seated[used] - 1).sum())
    taken = ratings.strengths.covariance @ _fisher_information(lineups, used, inverse, len(ratings.agents))
    mean = cells - float(np.trace(taken))
    if mean < FREEDOM_MIN:
        return 0.0, 0.0, ()
    squares = cells - 2 * float(np.trace(taken)) + float(np.sum(taken * taken.T))
    p_values = chdtrc(seated[used] - 1, statistics.clip(min=0))  # of the chi-square distribution
    worst = lineups.members[used][p_values.argmin()]
    names = tuple(ratings.agents[agent] for agent in sorted(worst) if agent != NOBODY)
    return float(statistics.sum()) * mean / squares, mean * mean / squares, names


def _fisher_information(
    lineups: _LineupSums, used: npt.NDArray[np.bool_], inverse: FloatArray, agents: int
) -> FloatArray:
    """Fisher information of the first places in the used lineups, [agents + players, agents + players]."""
    players = lineups.members.shape[1]
    number = agents + players
    covariance = lineups.covariance[used]
    slopes = lineups.slopes[used]
    agent = np.where(lineups.members[used] == NOBODY, 0, lineups.members[used])  # empty cells add 0
    seat = np.broadcast_to(agents + np.arange(players), agent.shape)
    information = np.zeros(number * number)
    for rows, columns, values in (
        (agent, agent, covariance),
        (agent, seat, slopes),
        (seat, agent, slopes.transpose(0, 2, 1)),
        (seat, seat, slopes.transpose(0, 2, 1) @ inverse @ slopes),
    ):
        places = (rows[:, :, None] * number + columns[:, None, :]).ravel()
        information += np.bincount(places, values.ravel(), number * number)
    return information.reshape(number, number)


def _distinct_agents(agents: IndexArray) -> IndexArray:
    """The distinct agents of each row, in descending order, filled up with NOBODY, [rows, players]."""
    ordered = np.sort(agents, axis=1)
    again = ordered[:, 1:] == ordered[:, :-1]
    ordered[:, 1:][again] = NOBODY
    return np.sort(ordered, axis=1)[:, ::-1]


def _count_cyclic_triads(games: _FinishPlaceArrays, agents: int) -> tuple[int, int]:
    """Count cycles of three agents that each finish ahead of the next more often than not, and the significant ones.

    A cycle is significant if all three leads are, at 95 %. A game with several copies of an agent counts once: by the
    share of the pairs of seats in which one agent was ahead of the other.
    """
    same = games.agents[:, :, None] == games.agents[:, None, :]
    copies = same.sum(axis=2)
    ahead = games.places[:, :, None] < games.places[:, None, :]
    tied = games.places[:, :, None] == games.places[:, None, :]
    score = games.counts[:, None, None] * (ahead + 0.5 * tied) / (copies[:, :, None] * copies[:, None, :])
    cells = (games.agents[:, :, None] * agents + games.agents[:, None, :])[~same]
    scores = np.bincount(cells, score[~same], agents * agents).reshape(agents, agents)
    lead = scores - scores.T
    sure = lead > Z * np.sqrt(scores + scores.T)
    return _count_three_cycles(lead > 0), _count_three_cycles(sure & (lead > 0))


def _count_three_cycles(beats: npt.NDArray[np.bool_]) -> int:
    steps = beats.astype(np.float64)
    return round(float(np.trace(steps @ steps @ steps)) / 3)
