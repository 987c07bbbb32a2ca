"""Selfplay: plays many games side by side; a search finds each decision.

A kernel plays the games (slots/kernels/game_loop.py). Each tick here evaluates the positions that their searches wait
for, in batches with at most one position per game, collects finished games and starts new ones. A game's random
numbers depend only on the run's seed and the game's number.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import islice

import numpy as np

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.records.recorder import GameRecorder
from ringrift_core.search.evaluator import Evaluator
from ringrift_core.selfplay.played_game import PlayedGame
from ringrift_core.selfplay.shard_arrays import ShardColumns
from ringrift_core.selfplay.shard_replay import ShardReplayer
from ringrift_core.selfplay.slots import spectator
from ringrift_core.selfplay.slots.kernels import game_arrays as ga
from ringrift_core.selfplay.slots.records import GameRecords
from ringrift_core.selfplay.slots.runner import SlotRunner, ThreadRunner
from ringrift_core.selfplay.slots.settings import SelfplaySettings

__all__ = ["Selfplay", "SelfplayCounts", "SelfplaySettings"]

SEED_STEP = np.uint64(0x9E3779B97F4A7C15)  # odd, so the games of a run have different seeds
# Finished games are collected once they are this share of the games in play. On a GPU, collecting one takes as long as
# collecting a hundred.
FINISHED_SHARE = 1 / 256


@dataclass(slots=True)
class SelfplayCounts:
    """Totals since the start. The batch totals stop growing once there are no more games to start."""

    games: int = 0
    decisions: int = 0  # decisions that were found by a search
    samples: int = 0  # full searches by the learner
    simulations: int = 0
    distinct: int = 0  # distinct positions in the trees, summed over decisions
    batch_positions: int = 0
    batch_room: int = 0  # batch capacity: the games in play at the start of the tick, summed over the batches

    @property
    def batch_fill_ratio(self) -> float:
        """The mean share of the games in play that had a position in a batch; each model has its own batches."""
        return self.batch_positions / self.batch_room if self.batch_room else 0.0


class Selfplay:
    """Plays games of one configuration side by side in `slots` slots; `play` yields the finished ones.

    New games begin only while fewer than `playing_max` are in play, at first `slots`. It may be changed between two
    ticks of `play`; lowering it ends no game.
    """

    def __init__(
        self,
        key: ConfigKey,
        judges: Sequence[Evaluator],
        settings: SelfplaySettings,
        *,
        slots: int,
        seed: int,
        watch: GameRecorder | None = None,
        runner: SlotRunner | None = None,
    ) -> None:
        """Prepare the slots. No game starts before `play`.

        `judges` is the table of players: the learner, then one opponent for each entry of `opponent_shares`. `watch`
        records the games in slot 0, one after the other. `runner` must be new, and made for the same game, settings
        and slots; by default the searches run on the calling thread.
        """
        if len(judges) != 1 + len(settings.opponent_shares):
            raise InvalidArgumentError(
                f"each opponent share needs one opponent; got {len(settings.opponent_shares)} shares and "
                f"{len(judges) - 1} opponents"
            )

        self.playing_max = slots
        self._key = key
        self._evaluators = judges
        self._first_seed = np.random.SeedSequence(seed).generate_state(1, np.uint64)[0]
        self._runner = runner or ThreadRunner(key, settings, slots, threads=1)
        self._games = self._runner.games
        self._spectator = None if watch is None else spectator.Spectator(self._games, watch)
        self._first_evaluator = 0  # the learner's number in the caches, which keep evaluators apart
        self._finished_games = 0
        self._batch_positions = 0
        self._batch_room = 0
        self.search = self._games.searches

    @property
    def tally(self) -> SelfplayCounts:
        """The totals so far."""
        totals = self._games.memory.read(self._games.arrays.totals, slice(None)).sum(0).tolist()
        return SelfplayCounts(
            games=self._finished_games,
            decisions=totals[ga.DECISIONS],
            samples=totals[ga.SAMPLES],
            simulations=totals[ga.SIMULATIONS],
            distinct=totals[ga.DISTINCT],
            batch_positions=self._batch_positions,
            batch_room=self._batch_room,
        )

    @property
    def free_slots(self) -> int:
        """The number of slots without a game."""
        return len(self._runner.find(ga.EMPTY))

    def resume(self, games: ShardColumns) -> None:
        """Resume unfinished games, as many as there are free slots; call it before `play`.

        Raises StorageError, and resumes none of them, if one of the games does not replay.
        """
        slots = self._runner.find(ga.EMPTY)[: len(games.counts)]
        if len(slots):
            games = games.slice_games(0, len(slots))
            replayer = ShardReplayer(self._key, games, swap=self._key.players == 2, are_finished=False)
            self._games.restore(slots, games, replayer.check_all_games())
            self._runner.status[slots] = ga.READY

    def change(self, judges: Sequence[Evaluator]) -> None:
        """Continue all games with another table of players of the same length; call it between two ticks of `play`.

        Running searches start again, and evaluations by the previous players are no longer used.
        """
        self._runner.wait()
        self._first_evaluator += len(self._evaluators)
        self._evaluators = judges
        self._games.set_setting(ga.FIRST_EVALUATOR, self._first_evaluator)
        slots = np.flatnonzero(self._runner.status != ga.EMPTY)
        self._games.restart_searches(slots)
        self._runner.status[slots] = ga.READY
        if self._spectator is not None:
            self._spectator.begin_again()

    def unfinished(self, slots: slice = slice(None)) -> GameRecords:
        """Return the records so far of the games in these slots that have at least one policy target."""
        self._runner.wait()
        samples = self._games.memory.read(self._games.arrays.header, (slice(None), ga.SAMPLE_COUNT))
        has_target = (self._runner.status != ga.EMPTY) & (samples > 0)
        return self._games.read_records(np.arange(len(samples))[slots][has_target[slots]])

    def play(self, numbers: Iterator[int]) -> Iterator[list[PlayedGame]]:
        """Play the games with these numbers. After each tick, yield the games that have finished, often none."""
        for records in self.play_records(numbers):
            yield list(records or ())

    def play_records(self, numbers: Iterator[int]) -> Iterator[GameRecords | None]:
        """Play as `play` does, but yield the finished games of a tick as columns, which is much faster."""
        runner = self._runner
        has_more_games = True
        while has_more_games or self.free_slots < len(runner.status):
            has_more_games = has_more_games and self._start_games(numbers)
            in_play = len(runner.status) - self.free_slots
            runner.advance()
            runner.poll()
            self._release_stopped_slots()
            self._evaluate_leaves(in_play, is_counted=has_more_games)
            yield self._collect_finished_games(in_play)

    # ---- one tick ----

    def _start_games(self, numbers: Iterator[int]) -> bool:
        """Fill the lowest free slots with new games. Return False if the numbers have run out."""
        free = self._runner.find(ga.EMPTY)
        in_play = len(self._runner.status) - len(free)
        wanted = free[: max(0, self.playing_max - in_play)]
        new_numbers = np.fromiter(islice(numbers, len(wanted)), np.int64)
        if len(new_numbers):
            slots = wanted[: len(new_numbers)]
            self._games.start(slots, new_numbers, self._first_seed + new_numbers.astype(np.uint64) * SEED_STEP)
            self._runner.status[slots] = ga.READY
        return len(new_numbers) == len(wanted)

    def _release_stopped_slots(self) -> None:
        """Give the slots that wait for something other than an evaluation what they need."""
        runner = self._runner
        if self._spectator is not None and runner.status[spectator.SLOT] == ga.DECIDED:
            self._spectator.record_decision()
            runner.status[spectator.SLOT] = ga.READY

        if ga.OUT_OF_SPACE in runner.status:
            runner.wait()
            slots = runner.find(ga.OUT_OF_SPACE)
            self._games.grow_records(slots)
            runner.status[slots] = ga.READY

        if ga.NOT_FINITE in runner.status:
            # All evaluations that were made so far are used before the evaluator changes, so that no later one fails.
            runner.wait()
            runner.advance()
            runner.wait()
            slots = runner.find(ga.NOT_FINITE)
            for player in np.unique(self._games.memory.read(self._games.arrays.header, (slots, ga.SEARCHER))):
                runner.recover_from_overflow(self._evaluators[player])
            runner.status[slots] = ga.READY

    def _evaluate_leaves(self, in_play: int, *, is_counted: bool) -> None:
        """Evaluate one batch for each player. Unless it `is_counted`, it does not change `batch_fill_ratio`."""
        for player, evaluator in enumerate(self._evaluators):
            waiting = self._runner.find(ga.WAITING + player)
            if not len(waiting):
                continue
            evaluated = self._runner.evaluate(evaluator, waiting)
            self._runner.status[evaluated] = ga.READY
            self.search.batches += 1
            self.search.batch_slots += in_play
            if is_counted:
                self._batch_positions += len(evaluated)
                self._batch_room += in_play

    def _collect_finished_games(self, in_play: int) -> GameRecords | None:
        """Free the slots of finished games, and return their records."""
        slots = self._runner.find(ga.FINISHED)
        if len(slots) < max(1, FINISHED_SHARE * in_play):
            return None
        if self._spectator is not None and slots[0] == spectator.SLOT:
            self._spectator.record_ending()
        self._runner.status[slots] = ga.EMPTY
        self._finished_games += len(slots)
        return self._games.read_records(slots)
