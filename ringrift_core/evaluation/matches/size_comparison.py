"""Compares two nets of different sizes.

At equal time for a decision the faster one searches more deeply. Their costs are measured first, with full batches as
in selfplay. On a CPU the cost includes the search, which runs on the same core. On a GPU only evaluations count,
because other processes use the GPU while one searches. At equal simulations only what the nets have learned counts.
"""

import logging
from collections.abc import Callable, Iterator, Sequence
from copy import copy
from dataclasses import dataclass, replace
from functools import partial
from math import ceil, sqrt
from time import perf_counter

import numpy as np

from ringrift_core.evaluation.confidence_intervals import Z, design_effect
from ringrift_core.evaluation.matches.runner import play_match
from ringrift_core.evaluation.openings import choose_openings, play_openings
from ringrift_core.game import GameBatch
from ringrift_core.game.batch import IntArray
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.runtime.gpu_priority import pause_other_gpu_jobs
from ringrift_core.nn.autotune.inference_settings import choose_safe_dtype, random_positions
from ringrift_core.nn.net_cost import inference_multiplications
from ringrift_core.nn.net_evaluator import NetEvaluator, split_positions
from ringrift_core.players.factory import NamedEvaluator
from ringrift_core.players.names import NET_SIMS
from ringrift_core.players.search_player import SearchPlayer

TIMED_GAMES = 128  # games searched at once while a CPU is timed, unless a net's batch is larger
TIMED_DECISIONS = 6  # decisions timed per player; the first does not count
TIMED_BATCHES = 12  # batches timed per batch size on a GPU; the fastest counts, since other work only slows them
COST_RATIO_MAX = 16  # bounds time and memory after a disturbed measurement; neighbouring sizes differ by less
STAGES = (0.25, 0.5, 1.0)  # shares of the games after which a contest may end
# Haybittle-Peto boundary for stopping early. It is so strict that the final test keeps its significance level.
EARLY_WIN_Z = 3.0
SHORT_GAMES = 200  # length of the match at equal simulations
SHORT_SIMS = 16  # simulations per decision in that match

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class EqualTimeResult:
    """The share of games that the first net has won, and how many simulations each had."""

    share: float
    sims: tuple[int, int]
    games: int
    design_effect: float = 1.0  # above 1 if the games of an opening tend to have the same winner


class TimeRecordingPlayer(SearchPlayer):
    """Records how long its decisions took."""

    def __init__(self, net: NamedEvaluator, rng: np.random.Generator) -> None:
        super().__init__(net.name, net.evaluator, NET_SIMS, rng)
        self.times_s: list[float] = []  # one entry per call of `choose`: its duration divided by its games

    def choose(self, batch: GameBatch, rows: IntArray) -> IntArray:
        """The best decision of each game, [k]."""
        started_at = perf_counter()
        decisions = super().choose(batch, rows)
        self.times_s.append((perf_counter() - started_at) / len(rows))
        return decisions


def play_equal_time(
    key: ConfigKey,
    one: NamedEvaluator,
    other: NamedEvaluator,
    games: int,
    seed: int,
    beat: Callable[[], None],
    stages: Sequence[float] = (1.0,),
) -> EqualTimeResult:
    """Play `one` against copies of `other`; `beat` is called after each decision, and may end the match.

    The match ends after any of the `stages`, which are shares of the games, if it `can_stop_early`.
    """
    # Time `other` in each usable precision, and take the simulation counts that favour it most.
    sims_pairs = (equal_time_sims(key, one, variant, seed, beat) for variant in _precision_variants(other, one))
    sims = min(sims_pairs, key=lambda pair: pair[0] / pair[1])
    players = _create_players(key, [(one, sims[0]), (other, sims[1])], seed)
    openings, _ = choose_openings(key, games, seed)

    blocks = np.zeros(key.players + 1, np.int64)
    for end in sorted({ceil(stage * len(openings)) for stage in stages}):
        blocks += play_match(key, players, openings[blocks.sum() : end], beat).blocks()
        if can_stop_early(blocks.tolist()):
            break
    share, games_played = win_rate_and_games(blocks.tolist())
    return EqualTimeResult(share, sims, games_played, design_effect(blocks.tolist()))


def win_rate_and_games(blocks: Sequence[int]) -> tuple[float, int]:
    """Return the win rate and the number of games. `blocks[k]` counts the blocks with k of P games won."""
    games = sum(blocks) * (len(blocks) - 1)
    return sum(won * count for won, count in enumerate(blocks)) / games, games


def can_stop_early(blocks: Sequence[int]) -> bool:
    """Whether more games are unlikely to change the verdict: the first net is behind, or far ahead."""
    players = len(blocks) - 1
    share, games = win_rate_and_games(blocks)
    return not 1 / players <= share < significant_win_rate(players, games, design_effect(blocks), EARLY_WIN_Z)


def significant_win_rate(players: int, games: int, effect: float = 1.0, z: float = Z) -> float:
    """Return the win rate that shows a net to be stronger in a one-sided score test, by default at the 2.5 % level."""
    even_share = 1 / players
    return even_share + z * sqrt(effect * even_share * (1 - even_share) / games)


def _precision_variants(net: NamedEvaluator, rival: NamedEvaluator) -> Iterator[NamedEvaluator]:
    """Yield the net, and then a copy in its rival's precision if that differs and is accurate enough.

    A disturbed tuning measurement may have given the net a slow precision. The rival must not win for that reason,
    because the switch to a larger net is never undone.
    """
    yield net
    evaluator = net.evaluator
    rival_evaluator = rival.evaluator
    if (
        not isinstance(evaluator, NetEvaluator)
        or not isinstance(rival_evaluator, NetEvaluator)
        or evaluator.dtype == rival_evaluator.dtype
    ):
        return
    if choose_safe_dtype(evaluator.net, evaluator.device, rival_evaluator.dtype) == rival_evaluator.dtype:
        yield replace(net, evaluator=replace(evaluator, dtype=rival_evaluator.dtype))


def is_weaker_at_equal_sims(
    key: ConfigKey, one: NamedEvaluator, other: NamedEvaluator, seed: int, beat: Callable[[], None]
) -> bool:
    """Whether `one` wins significantly less than its share against copies of `other` at equal simulations."""
    players = _create_players(key, [(one, SHORT_SIMS), (other, SHORT_SIMS)], seed)
    _, _, high = play_match(key, players, choose_openings(key, SHORT_GAMES, seed)[0], beat).share(0)
    return high < 1 / key.players


def _create_players(key: ConfigKey, sides: Sequence[tuple[NamedEvaluator, int]], seed: int) -> list[SearchPlayer]:
    """Create one player per seat from two (net, simulations) pairs. The second fills all seats but the first."""
    rngs = map(np.random.default_rng, np.random.SeedSequence([seed, 1]).spawn(2))
    first, second = (SearchPlayer(f"{net.name}:{sims}", net.evaluator, sims, next(rngs)) for net, sims in sides)
    return [first] + [second] * (key.players - 1)


def equal_time_sims(
    key: ConfigKey, one: NamedEvaluator, other: NamedEvaluator, seed: int, beat: Callable[[], None]
) -> tuple[int, int]:
    """Return the simulation counts that take both nets equally long. The slower one gets NET_SIMS, as in a gauntlet."""
    gpu_nets = [net.evaluator for net in (one, other) if net.on_gpu and isinstance(net.evaluator, NetEvaluator)]
    costs = _time_gpu_batches(gpu_nets, beat) if len(gpu_nets) == 2 else _time_searches(key, (one, other), seed, beat)
    first, second = (round(NET_SIMS * min(max(costs) / cost, COST_RATIO_MAX)) for cost in costs)
    return first, second


def _time_searches(key: ConfigKey, nets: Sequence[NamedEvaluator], seed: int, beat: Callable[[], None]) -> list[float]:
    """Measure each net's seconds per decision.

    The nets take turns on the same positions, so other load slows them down alike.
    """
    players = [TimeRecordingPlayer(net, np.random.default_rng([seed, 2])) for net in nets]
    games = max(TIMED_GAMES, *(net.batch for net in nets))
    batch = GameBatch.start(key, games)
    play_openings(batch, choose_openings(key, games * key.players, seed)[0])

    for _ in range(TIMED_DECISIONS):
        batch.advance()
        active = np.flatnonzero(~batch.over)
        decisions = []
        for player in players:
            decisions.append(player.choose(batch, active))
            beat()
        batch.apply(decisions[0], active)
    return [float(np.median(player.times_s[1:])) for player in players]


def _time_gpu_batches(evaluators: Sequence[NetEvaluator], beat: Callable[[], None]) -> list[float]:
    """The relative costs of one more position in a full batch, while the other jobs on the GPU pause.

    The difference between two batch sizes leaves out what every call costs: kernel launches, and the wait for programs
    that do not pause. The nets take turns, so a disturbance affects both.
    """
    extra_positions, calls = zip(*map(_build_timing_calls, evaluators), strict=True)
    times_s = np.zeros((TIMED_BATCHES, len(evaluators), 2))
    with pause_other_gpu_jobs():
        for repeat, net, size in np.ndindex(times_s.shape):
            started_at = perf_counter()
            calls[net][size]()
            times_s[repeat, net, size] = perf_counter() - started_at
            beat()

    full_s, double_s = times_s.min(axis=0).T
    costs: list[float] = ((double_s - full_s) / extra_positions).tolist()
    if min(costs) > 0:
        return costs
    logger.warning("the GPU's speed varies too much to time the nets; comparing their operation counts instead")
    return [inference_multiplications(str(evaluator.net.key), evaluator.net.arch.name) for evaluator in evaluators]


def _build_timing_calls(evaluator: NetEvaluator) -> tuple[int, list[Callable[[], object]]]:
    """Return how many more positions a double batch has than a full one, and a call that evaluates each."""
    unsplit = copy(evaluator)  # shares the net on the GPU
    unsplit.batch = 2 * evaluator.batch
    double = random_positions(evaluator.net, unsplit.batch)
    full = split_positions(double, len(double) // 2)[0]
    return len(double) - len(full), [partial(unsplit.evaluate, positions) for positions in (full, double)]
