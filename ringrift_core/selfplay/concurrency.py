"""ConcurrentGameLimit: how many games a selfplay job plays at the same time.

Many games make large batches, which a GPU computes faster. But each game then takes longer, and on a large board each
one needs memory. So the job plays as many as can finish within GAME_S on average and fit in its memory. Both follow
from what the job has measured. On a GPU it starts with as many games as even slow cores finish in time. With one
thread it starts with few: other processes that start on the GPU have yet to take their share of its throughput.
"""

from collections.abc import Callable
from dataclasses import replace

import numpy as np
import psutil

from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.selfplay.slots.settings import SelfplaySettings

GAME_S = 240.0  # the longest that a game should take on average; most then end within one turn on a GPU
GAMES_MIN = 64  # fewer games leave a GPU idle
SLOW_THREAD_RATE = 1000.0  # positions per second that a thread reaches even on the largest board
GROWS_EVERY_S = 5.0  # the limit is recomputed this often, and at most doubles each time
# The interval on a GPU while twice as many games would finish in time even at SAFE_RATE_SHARE of the measured rate.
FAST_GROWTH_S = 1.0
SAFE_RATE_SHARE = 1 / 8
RANDOM_GAMES = 32  # number of random games played to estimate the length of a game
DECISION_SHARE = 0.5  # share of the plies of a game that are decisions: the others are forced


class ConcurrentGameLimit:
    """Gives the number of games that a job should have in play; at most `slots`."""

    def __init__(
        self,
        slots: int,
        positions_per_game: float,
        *,
        on_gpu: bool,
        threads: int = 1,
        memory_bytes_max: int | None = None,
        used_bytes: Callable[[], int] = lambda: int(psutil.Process().memory_info().rss),
    ) -> None:
        """Create the limit. `memory_bytes_max` applies to the whole process, whose usage `used_bytes` returns."""
        safe_games = int(GAME_S * threads * SLOW_THREAD_RATE / positions_per_game) if threads > 1 else 0
        self.count = min(slots, max(GAMES_MIN, safe_games)) if on_gpu else slots
        self._slots = slots
        self._positions_per_game = positions_per_game
        self._memory_bytes_max = memory_bytes_max
        self._used_bytes = used_bytes
        self._on_gpu = on_gpu
        self._baseline_bytes = used_bytes()
        self._baseline_games = 0
        self._peak_games = self.count  # the highest limit so far, which determines the memory in use
        self._evaluated = 0
        self._since = 0.0

    def recompute_limit(self, now: float, evaluated: int) -> int:
        """Update and return the number of games to keep in play.

        `evaluated` is the number of positions evaluated since the start, and `now` is in seconds.
        """
        if not self._since:
            self._evaluated = evaluated
            self._since = now
            if self._on_gpu:  # CUDA loads its libraries with the first batch
                self._baseline_bytes = self._used_bytes()
                self._baseline_games = self.count
            return self.count

        elapsed_s = now - self._since
        if elapsed_s < FAST_GROWTH_S:
            return self.count

        # The games share the measured throughput, so this many can finish within GAME_S.
        games_in_time = GAME_S * (evaluated - self._evaluated) / elapsed_s / self._positions_per_game
        can_grow_early = self._on_gpu and 2 * self.count <= SAFE_RATE_SHARE * games_in_time
        if elapsed_s < GROWS_EVERY_S and not can_grow_early:
            return self.count
        self._evaluated = evaluated
        self._since = now

        games_min = min(GAMES_MIN, self._slots)
        target = max(games_min, min(2 * self.count, self._slots, int(games_in_time)))
        # On a CPU the limit may fall to one game. On a GPU, a node with little memory runs fewer processes instead.
        floor = games_min if self._on_gpu else 1
        self.count = max(floor, min(target, self._games_fitting_in_memory()))
        self._peak_games = max(self._peak_games, self.count)
        return self.count

    def _games_fitting_in_memory(self) -> int:
        """Estimate how many games fit in memory, from the growth in memory per game since the baseline."""
        if self._memory_bytes_max is None:
            return self._slots
        budget_bytes = max(0, self._memory_bytes_max - self._baseline_bytes)
        added_games = self._peak_games - self._baseline_games
        added_bytes = max(1, self._used_bytes() - self._baseline_bytes)
        if not added_games:
            return self._slots if budget_bytes > added_bytes else self._peak_games
        return self._baseline_games + added_games * budget_bytes // added_bytes


def positions_per_game(key: ConfigKey, settings: SelfplaySettings) -> float:
    """Estimate how many positions are evaluated in one game."""
    mean_simulations = settings.full_share * settings.sims + (1 - settings.full_share) * settings.cheap_sims
    return decisions_per_game(key) * (1 + mean_simulations)


def spread_over_stages(key: ConfigKey, settings: SelfplaySettings) -> SelfplaySettings:
    """Lengthen the random openings, so that a short measurement has games at all stages, as a long run does."""
    return replace(settings, opening_max=int(decisions_per_game(key)))


def decisions_per_game(key: ConfigKey) -> float:
    """Estimate how many decisions a game has, from the length of random games."""
    batch = GameBatch.start(key, RANDOM_GAMES)
    batch.play_random(np.arange(1, RANDOM_GAMES + 1))
    return float(DECISION_SHARE * batch.plies.mean())
