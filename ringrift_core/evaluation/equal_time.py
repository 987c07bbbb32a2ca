"""Compares two nets of different sizes: each has the same time for a decision, so the faster one searches more deeply.

Their speeds are measured first, with as many games at once as the match itself has.
"""

from collections.abc import Callable
from dataclasses import dataclass
from time import perf_counter

import numpy as np

from ringrift_core.evaluation.match import MatchInProgress, play_match
from ringrift_core.evaluation.openings import openings_for
from ringrift_core.game import GameBatch
from ringrift_core.game.batch import IntArray
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import NET_SIMS
from ringrift_core.players.roster import NamedEvaluator
from ringrift_core.players.search_player import SearchPlayer

TIMED_GAMES = 128  # at once, while speeds are measured
TIMED_DECISIONS = 6  # of each player; the first does not count
SIMS_LEAST = 4  # even for a net that is very slow


@dataclass(frozen=True, slots=True)
class EqualTimeResult:
    """The share of games that the first net has won, and how many simulations each had."""

    share: float
    sims: tuple[int, int]


class TimedPlayer(SearchPlayer):
    """Remembers how long its decisions took."""

    def __init__(self, judge: NamedEvaluator, rng: np.random.Generator) -> None:
        super().__init__(judge.name, judge.evaluator, NET_SIMS, rng)
        self.calls: list[float] = []  # seconds for each game

    def choose(self, batch: GameBatch, rows: IntArray) -> IntArray:
        """The best decision of each game, [k]."""
        began = perf_counter()
        chosen = super().choose(batch, rows)
        self.calls.append((perf_counter() - began) / len(rows))
        return chosen


def equal_time_match(
    key: ConfigKey, one: NamedEvaluator, other: NamedEvaluator, games: int, seed: int, beat: Callable[[], None]
) -> EqualTimeResult:
    """Play `one` against copies of `other`; `beat` is called after each decision, and may end the match."""
    sims = equal_sims(key, one, other, seed, beat)
    rngs = map(np.random.default_rng, np.random.SeedSequence([seed, 1]).spawn(2))
    players = [
        SearchPlayer(f"{judge.name}:{number}", judge.evaluator, number, rng)
        for judge, number, rng in zip((one, other), sims, rngs, strict=True)
    ]
    openings, _ = openings_for(key, games, seed)
    result = play_match(key, players[:1] + players[1:] * (key.players - 1), openings, beat)
    return EqualTimeResult(result.share(0)[0], sims)


def equal_sims(
    key: ConfigKey, one: NamedEvaluator, other: NamedEvaluator, seed: int, beat: Callable[[], None]
) -> tuple[int, int]:
    """Simulations that take both nets equally long: NET_SIMS for the faster one."""
    rngs = map(np.random.default_rng, np.random.SeedSequence([seed, 2]).spawn(2))
    timed = [TimedPlayer(judge, rng) for judge, rng in zip((one, other), rngs, strict=True)]
    openings, _ = openings_for(key, TIMED_GAMES, seed)
    table = MatchInProgress(str(key), timed[:1] + timed[1:] * (key.players - 1), openings)
    while min(len(player.calls) for player in timed) < TIMED_DECISIONS and table.step():
        beat()
    each_s = [float(np.median(player.calls[1:])) for player in timed]
    fastest_s = min(each_s)
    first, second = (max(SIMS_LEAST, round(NET_SIMS * fastest_s / taken_s)) for taken_s in each_s)
    return first, second
