"""Decides whether a variant is better or worse than a base, for experiments and `ringrift match`.

The number of games must not depend on their results. With several variants each interval is widened (Bonferroni), so
that all of them hold together with 95 % confidence.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from math import sqrt
from statistics import fmean, variance
from typing import Literal

from ringrift_core.evaluation.confidence_intervals import (
    CONFIDENCE,
    block_win_rate_interval,
    student_quantile,
    wilson_interval,
)
from ringrift_core.evaluation.elo_conversion import ELO_PER_UNIT, win_rate_to_elo

POWER = 0.8  # the probability of detecting the smallest detectable difference
SEED_ELO = 20.0  # assumed for planning only: the standard deviation of a variant's lead over the base between seeds
SHARE_MIN = 1e-9  # closer to 0 or 1, a share has no finite Elo difference

BlockCounts = Sequence[int]  # [k]: the number of openings from which the variant won k of the P games


@dataclass(frozen=True, slots=True)
class EloComparison:
    """A variant's Elo difference to the base, with its interval. A value that would be infinite is None."""

    verdict: Literal["better", "worse", "undecided"]
    games: int
    wins: int
    elo: float | None
    low: float | None
    high: float | None

    @property
    def difference_text(self) -> str:
        """The difference and its interval as text."""
        if self.elo is not None and self.low is not None and self.high is not None:
            return f"{round(self.elo):+} Elo (95% interval {round(self.low):+} to {round(self.high):+})"
        if self.low is not None:
            return f"at least {round(self.low):+} Elo (it won all {self.games:,} games)"
        if self.high is not None:
            return f"at most {round(self.high):+} Elo (it lost all {self.games:,} games)"
        return f"{self.wins:,} of {self.games:,} games won; one seed is too few for an interval"

    def describe(self, variant: str, base: str) -> str:
        """The verdict as a sentence."""
        if self.verdict == "undecided":
            return f"{variant} against {base} is undecided: {self.difference_text}."
        return f"{variant} is {self.verdict} than {base}: {self.difference_text}."


def compare_players(counts: BlockCounts, variants: int = 1) -> EloComparison:
    """Compare two fixed players: only openings and games vary."""
    return _build_comparison([counts], *block_win_rate_interval(counts, _bonferroni_confidence(variants)))


def compare_across_seeds(seeds: Sequence[BlockCounts], variants: int = 1) -> EloComparison:
    """Compare two training recipes, from one equally long match for each seed.

    The seed is the unit of the test, so no number of games can make one lucky net look like a better recipe. Seeds
    that happen to agree never make the interval narrower than that of independent games.
    """
    if len(seeds) < 2:
        return _build_comparison(seeds, 0.0, 1.0)
    games = count_games(seeds[0])
    players = len(seeds[0]) - 1
    shares = [count_wins(counts) / games for counts in seeds]
    mean = fmean(shares)

    # The design effect is the variance between seeds, relative to that of independent games.
    effect = max(1.0, variance(shares) * games / (mean * (1 - mean))) if 0 < mean < 1 else players
    interval = wilson_interval(mean, len(seeds) * games / effect, len(seeds) - 1, _bonferroni_confidence(variants))
    return _build_comparison(seeds, *interval)


def min_detectable_elo(games: int, players: int, variants: int = 1, seeds: int | None = None) -> float:
    """Return the smallest Elo difference that is detected with probability POWER, given `games` per variant."""
    # Between equal players, a game is won with p = 1 / players, and the log odds have the variance 1 / (n p (1 - p)).
    games_variance = ELO_PER_UNIT**2 * players**2 / (players - 1) / games
    seeds_variance = SEED_ELO**2 / seeds if seeds else 0.0

    # The difference must exceed the critical value by the quantile of the power, both in standard errors.
    freedom = max(1, (seeds or games // players) - 1)
    quantiles = student_quantile((1 + _bonferroni_confidence(variants)) / 2, freedom) + student_quantile(POWER, freedom)
    return quantiles * sqrt(games_variance + seeds_variance)


def count_games(counts: BlockCounts) -> int:
    """The games in some blocks."""
    return sum(counts) * (len(counts) - 1)


def count_wins(counts: BlockCounts) -> int:
    """The games that the variant won."""
    return sum(wins * blocks for wins, blocks in enumerate(counts))


def _bonferroni_confidence(variants: int) -> float:
    return 1 - (1 - CONFIDENCE) / variants


def _build_comparison(matches: Sequence[BlockCounts], low: float, high: float) -> EloComparison:
    players = len(matches[0]) - 1
    games = sum(map(count_games, matches))
    wins = sum(map(count_wins, matches))

    def to_elo(share: float) -> float | None:
        return round(win_rate_to_elo(share, players), 1) if SHARE_MIN < share < 1 - SHARE_MIN else None

    verdict: Literal["better", "worse", "undecided"] = "undecided"
    if low > 1 / players:
        verdict = "better"
    elif high < 1 / players:
        verdict = "worse"
    return EloComparison(
        verdict=verdict,
        games=games,
        wins=wins,
        elo=to_elo(wins / games),
        low=to_elo(low),
        high=to_elo(high),
    )
