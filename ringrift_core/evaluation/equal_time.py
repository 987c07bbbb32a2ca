"""Compares two nets of different sizes.

At equal time for a decision the faster one searches more deeply; their speeds are measured first, with as many games at
once as the match itself has. At equal simulations only what they have learned counts.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from time import perf_counter

import numpy as np

from ringrift_core.evaluation.match import MatchInProgress, MatchResult, play_match
from ringrift_core.evaluation.openings import openings_for
from ringrift_core.game import GameBatch
from ringrift_core.game.batch import IntArray
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.players.names import NET_SIMS
from ringrift_core.players.roster import NamedEvaluator
from ringrift_core.players.search_player import SearchPlayer

TIMED_GAMES = 128  # at once, while speeds are measured
TIMED_DECISIONS = 6  # of each player; the first does not count
SIMS_LEAST = 4  # even for a net that is very slow
SHORT_GAMES, SHORT_SIMS = 200, 16  # of a match at equal simulations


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
    sims = min((equal_sims(key, one, it, seed, beat) for it in _ways(other, one)), key=lambda it: it[0] / it[1])
    result = _match(key, [(one, sims[0]), (other, sims[1])], games, seed, beat)
    return EqualTimeResult(result.share(0)[0], sims)


def _ways(judge: NamedEvaluator, rival: NamedEvaluator) -> Iterator[NamedEvaluator]:
    """A net as it is, and in its rival's precision if that differs.

    A disturbed measurement can have chosen a slow precision for it. The rival must not win by that: nets never shrink.
    """
    yield judge
    own, other = judge.evaluator, rival.evaluator
    if isinstance(own, NetEvaluator) and isinstance(other, NetEvaluator) and own.dtype != other.dtype:
        yield replace(judge, evaluator=replace(own, dtype=other.dtype))


def is_weaker(key: ConfigKey, one: NamedEvaluator, other: NamedEvaluator, seed: int, beat: Callable[[], None]) -> bool:
    """Whether `one` wins significantly less than its share against copies of `other` at equal simulations."""
    _, _, high = _match(key, [(one, SHORT_SIMS), (other, SHORT_SIMS)], SHORT_GAMES, seed, beat).share(0)
    return high < 1 / key.players


def _match(
    key: ConfigKey, sides: Sequence[tuple[NamedEvaluator, int]], games: int, seed: int, beat: Callable[[], None]
) -> MatchResult:
    """Play the first of two nets, each with its simulations, against copies of the second."""
    rngs = map(np.random.default_rng, np.random.SeedSequence([seed, 1]).spawn(2))
    players = [
        SearchPlayer(f"{judge.name}:{sims}", judge.evaluator, sims, rng)
        for (judge, sims), rng in zip(sides, rngs, strict=True)
    ]
    openings, _ = openings_for(key, games, seed)
    return play_match(key, players[:1] + players[1:] * (key.players - 1), openings, beat)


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
