"""Replays the games of a shard with the rules engine, and compares how they end with what is recorded."""

from dataclasses import dataclass
from typing import Any

import numpy as np
import numpy.typing as npt

from ringrift_core.errors import StorageError
from ringrift_core.game import Board, Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import jit
from ringrift_core.game.state_vector import END_REASONS, StateVector, scratch_length
from ringrift_core.selfplay.kernels import replay as kernels
from ringrift_core.selfplay.played_game import Uint16Array
from ringrift_core.selfplay.shard_arrays import IntArray, ShardColumns, counts_to_offsets

Int16Array = npt.NDArray[np.int16]

# When games are only checked, one kernel call replays at most this many. That limits its memory.
CHUNK_GAMES = 64
CHUNK_SAMPLES = 4096
PROBLEMS = {
    kernels.ENDED_EARLY: "the game is already over at that point",
    kernels.ILLEGAL: "it is not legal",
    kernels.WRONG_LENGTH: "its policy target does not match the number of legal decisions",
    kernels.UNFINISHED: "the game continues after the last choice",
}


@dataclass(frozen=True, slots=True)
class ReplayedStates:
    """States that replayed games pass through; a sample is a choice with a policy target."""

    states: Int16Array  # [samples, words] the state at each sample
    legal: Uint16Array  # [policy entries] the legal ids of all samples, end to end
    finals: Int16Array  # [games, words] the final states


class ShardReplayer:
    """Replays the games of one shard."""

    def __init__(self, key: ConfigKey, columns: ShardColumns, *, swap: bool, are_finished: bool = True) -> None:
        """Unless the games `are_finished`, their recorded endings are ignored."""
        self._are_finished = are_finished
        game = Game.start(key, swap=swap)
        self.board: Board = game.board
        self.seats = key.players
        self.columns = columns
        self.choice_offsets = counts_to_offsets(columns.counts)
        self.sample_offsets = columns.sample_offsets()
        self.id_offsets = counts_to_offsets(columns.policy_counts)
        self._start: StateVector = game.row

    def replay(self, first: int, last: int) -> ReplayedStates:
        """Replay the games first .. last - 1. Raises StorageError for the first one that differs from its record."""
        columns = self.columns
        games = last - first
        choices = slice(self.choice_offsets[first], self.choice_offsets[last])
        samples = slice(self.sample_offsets[first], self.sample_offsets[last])
        id_offsets = self.id_offsets[samples.start : samples.stop + 1] - self.id_offsets[samples.start]

        # Allocate the arrays that the kernel fills.
        words = len(self._start)
        replayed = ReplayedStates(
            states=np.zeros((samples.stop - samples.start, words), np.int16),
            legal=np.zeros(id_offsets[-1], np.uint16),
            finals=np.zeros((games, words), np.int16),
        )
        endings = np.zeros((games, kernels.RANKS + self.seats), np.int64)
        problems = np.zeros((games, 2), np.int64)  # for each game: a key of PROBLEMS or 0, and the choice concerned

        scratch = np.zeros(scratch_length(self.board), np.int16)
        legal_buffer = np.zeros(self.board.actions.size, np.uint16)
        arrays: tuple[npt.NDArray[Any], ...] = (
            self.board.flat,
            self._start,
            scratch,
            legal_buffer,
            # the records of these games, with offsets counted from the first of them
            columns.choices[choices],
            columns.flags[choices].view(np.int8),
            self.choice_offsets[first : last + 1] - choices.start,
            columns.policy_counts[samples],
            self.sample_offsets[first:last] - samples.start,
            id_offsets,
            # outputs
            replayed.finals,
            replayed.states,
            replayed.legal,
            endings,
            problems,
        )
        kernels.replay_games(*map(jit.as_kernel_arg, arrays))
        self._check_endings(first, endings, problems)
        return replayed

    def check_all_games(self) -> Int16Array:
        """Replay every game, a few at a time, and return the last states.

        Raises StorageError for the first game that differs from its record.
        """
        last_states = []
        games = len(self.columns.counts)
        first = 0
        while first < games:
            # Take as many whole games as fit within CHUNK_SAMPLES and CHUNK_GAMES, but at least one.
            fitting = int(np.searchsorted(self.sample_offsets, self.sample_offsets[first] + CHUNK_SAMPLES, "right")) - 1
            last = min(max(first + 1, fitting), first + CHUNK_GAMES, games)
            last_states.append(self.replay(first, last).finals)
            first = last
        return np.concatenate(last_states)

    def _check_endings(self, first: int, endings: IntArray, problems: IntArray) -> None:
        """Raise StorageError if a replay stopped early or ended differently from its record."""
        accepted = [kernels.NO_PROBLEM] if self._are_finished else [kernels.NO_PROBLEM, kernels.UNFINISHED]
        failed_games = np.flatnonzero(~np.isin(problems[:, 0], accepted))
        if len(failed_games):
            problem, choice = problems[failed_games[0]].tolist()
            raise StorageError(
                f"game {first + failed_games[0]} does not replay at choice {choice}: {PROBLEMS[problem]}"
            )
        if not self._are_finished:
            return

        columns = self.columns
        games = slice(first, first + len(endings))
        for name, recorded, replayed in (
            ("hash", columns.hashes[games], endings[:, kernels.HASH]),
            ("winner", columns.winners[games], endings[:, kernels.WINNER]),
            ("reason", columns.reasons[games], endings[:, kernels.REASON]),
            ("plies", columns.plies[games], endings[:, kernels.PLIES]),
            ("ranks", columns.ranks[games], endings[:, kernels.RANKS :]),
        ):
            mismatches = np.flatnonzero((recorded != replayed).any(axis=tuple(range(1, replayed.ndim))))
            if len(mismatches):
                i = int(mismatches[0])
                stored = recorded[i].tolist()
                actual = replayed[i].tolist()
                if name == "reason":
                    stored = END_REASONS[stored]
                    actual = END_REASONS[actual]
                raise StorageError(
                    f"game {first + i} does not replay: {name} {stored} was recorded, but the replay gives {actual}"
                )
