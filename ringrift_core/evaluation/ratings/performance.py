"""Computes a performance rating from matches against opponents of known Elo (docs/design/evaluation.md). Pure."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from math import hypot, sqrt

import numpy as np
from scipy.optimize import brentq

from ringrift_core.evaluation.confidence_intervals import Z, design_effect
from ringrift_core.evaluation.elo_conversion import DISTANCE_MAX, ELO_PER_UNIT, elo_to_win_rate
from ringrift_core.evaluation.matches.significance import count_games, count_wins
from ringrift_core.evaluation.ratings.estimates import EloBound, EloEstimate

NEAREST = 2  # a net is rated against this many opponents, those nearest to it in Elo
SEARCH_RANGE_ELO = 2000.0


@dataclass(frozen=True, slots=True)
class Score:
    """A net's games against copies of one opponent."""

    opponent: EloEstimate
    blocks: Sequence[int]  # number of blocks in which the net won 0, 1, .. P games

    @property
    def players(self) -> int:
        """The number of seats."""
        return len(self.blocks) - 1

    @property
    def games(self) -> int:
        """The games played."""
        return count_games(self.blocks)

    @property
    def wins(self) -> int:
        """The games won."""
        return count_wins(self.blocks)

    def expected_share(self, elo: float) -> float:
        """Return the win rate expected of a net with this Elo."""
        return elo_to_win_rate(elo - self.opponent.elo, self.players)


def rate_against_nearest(
    opponents: Mapping[str, EloEstimate],
    first: str,
    games: int,
    play_more: Callable[[str], Sequence[int]],
    *,
    quick: bool = False,
) -> EloEstimate:
    """Play `first`, and then the opponents nearest to the running estimate, until each has had `games` games.

    `play_more` plays a chunk against an opponent, and returns the block counts of all games against it. The estimate is
    updated after each chunk, so choosing an opponent from a wrong estimate costs only one chunk. A `quick` rating
    ends after the match against `first`, unless that gives only a bound.
    """
    scores: dict[str, Score] = {}
    wanted = [first]
    while missing := [name for name in wanted if name not in scores or scores[name].games < games]:
        opponent = missing[0]
        scores[opponent] = Score(opponents[opponent], play_more(opponent))
        if quick and opponent == first and scores[first].games >= games:
            rating = performance_rating([scores[first]])
            if rating.bound is None:
                return rating
        estimate = _likeliest_elo(list(scores.values()))
        wanted = [first, *_nearest_opponents(opponents, estimate)]
    return performance_rating([scores[name] for name in wanted[1:]])


def performance_rating(scores: Sequence[Score]) -> EloEstimate:
    """Return the Elo that best explains the scores, with its margin of error.

    An Elo more than DISTANCE_MAX beyond all opponents is clamped, and reported as a bound.
    """
    likeliest = _likeliest_elo(scores)
    floor = min(score.opponent.elo for score in scores) - DISTANCE_MAX
    ceiling = max(score.opponent.elo for score in scores) + DISTANCE_MAX
    elo = min(max(likeliest, floor), ceiling)

    # The Fisher information of each match is also its weight in the estimate.
    shares = np.array([score.expected_share(elo) for score in scores])
    information = np.array([score.games for score in scores]) * shares * (1 - shares)
    effects = np.array([design_effect(score.blocks) for score in scores])
    games_margin = Z * ELO_PER_UNIT * sqrt(information @ effects) / information.sum()

    # Neighbouring opponents share most of their error, so it does not average out.
    opponents_margin = np.average([score.opponent.margin for score in scores], weights=information)

    bound: EloBound | None
    if likeliest > ceiling or all(score.wins == score.games for score in scores):
        bound = "lower"
    elif likeliest < floor or not any(score.wins for score in scores):
        bound = "upper"
    else:
        bound = next((score.opponent.bound for score in scores if score.opponent.bound), None)
    return EloEstimate(elo=round(elo, 1), margin=round(hypot(games_margin, opponents_margin), 1), bound=bound)


def _nearest_opponents(opponents: Mapping[str, EloEstimate], elo: float) -> list[str]:
    return sorted(opponents, key=lambda name: abs(opponents[name].elo - elo))[:NEAREST]


def _likeliest_elo(scores: Sequence[Score]) -> float:
    """Return the Elo at which the expected wins equal the actual wins."""
    counts = [score.games for score in scores]
    games = sum(counts)
    # Count at least half a win and half a loss, which keeps the result finite.
    wins = min(max(sum(score.wins for score in scores), 0.5), games - 0.5)

    def surplus(elo: float) -> float:
        return sum(count * score.expected_share(elo) for count, score in zip(counts, scores, strict=True)) - wins

    elos = [score.opponent.elo for score in scores]
    return float(brentq(surplus, min(elos) - SEARCH_RANGE_ELO, max(elos) + SEARCH_RANGE_ELO))
