"""SlotGames: the games of all slots. Starts, restores and reads many of them at once."""

from typing import Any

import numpy as np

from ringrift_core.game import Game
from ringrift_core.game.batch import Int16Array, IntArray
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.state_vector import scratch_length
from ringrift_core.search.allocation import Shapes, count_decisions_max
from ringrift_core.search.kernels.tree_arrays import AGENTS_MAX
from ringrift_core.selfplay.kernels import replay
from ringrift_core.selfplay.shard_arrays import SearchResults, ShardColumns, counts_to_offsets
from ringrift_core.selfplay.slots.kernels import game_arrays as ga
from ringrift_core.selfplay.slots.memory import Array, Memory
from ringrift_core.selfplay.slots.records import GameRecords
from ringrift_core.selfplay.slots.searches import SlotSearches
from ringrift_core.selfplay.slots.settings import SelfplaySettings

# The first capacity of a record, which few games exceed: choices per cell, and entries of targets per cell squared.
CHOICES_PER_CELL = 4
ENTRIES_PER_SQUARED_CELL = 2
GROWTH = 1.5
RESTORED_ENTRIES_MAX = 1 << 24  # bounds the memory for copying records to their slots
PLACEHOLDER_ENDING = (0, 1, 1, 0, *[1] * AGENTS_MAX)  # in the columns of replay.py
# The arrays of a record, each with the column of the header that says how much of it is used.
RECORD_LENGTHS = {
    "choices": ga.CHOICE_COUNT,
    "flags": ga.CHOICE_COUNT,
    "policy_counts": ga.SAMPLE_COUNT,
    "root_values": ga.SAMPLE_COUNT,
    "surprise": ga.SAMPLE_COUNT,
    "targets": ga.ENTRY_COUNT,
}


class SlotGames:
    """All arrays of the slots. A method may only be given slots that no kernel is running."""

    def __init__(
        self, memory: Memory, key: ConfigKey, settings: SelfplaySettings, slots: int, threads: int | None, steps: int
    ) -> None:
        """Allocate the slots. `threads` is None on a GPU; game_arrays.py explains STEPS."""
        start = Game.start(key)
        self.memory = memory
        self.board = start.board
        self.players = key.players
        self.geometry = memory.upload(self.board.flat)
        self.searches = SlotSearches(memory, self.board, key.players, settings, slots, threads)

        shares = np.array([settings.full_share, *settings.opponent_shares]) * (1 << ga.DRAW_BITS)
        words = np.zeros(ga.OPPONENT_SHARES + len(settings.opponent_shares), np.int64)
        words[ga.OPENING_MAX] = settings.opening_max
        words[ga.DRAWN_DECISIONS] = min(settings.drawn_decisions, np.iinfo(np.int64).max)
        words[ga.FULL_SHARE] = shares[0]
        words[ga.STEPS] = steps
        words[ga.WORKSPACES] = threads or slots
        words[ga.WATCHED_SLOT] = at.NONE
        words[ga.OPPONENT_SHARES :] = shares[1:]

        shapes = self._list_slot_shapes(len(start.row))
        self.arrays: Any = ga.GameSlots(
            settings=memory.upload(words),
            start=memory.upload(np.array(start.row)),
            initial_searches=memory.upload(self.searches.initial_rows),
            **{name: memory.zeros((slots, *shape), dtype) for name, (shape, dtype) in shapes.items()},
        )

    def _list_slot_shapes(self, words: int) -> Shapes:
        cells = self.board.cell_count
        choices = CHOICES_PER_CELL * cells
        decisions = count_decisions_max(self.board)
        return {
            "status": ((), np.int32),
            "header": ((ga.HEADER_COLUMNS,), np.int64),
            "totals": ((ga.TOTALS,), np.int64),
            "states": ((words,), np.int16),
            "scratch": ((scratch_length(self.board),), np.int16),
            "choices": ((choices,), np.uint16),
            "flags": ((choices,), np.int8),
            "policy_counts": ((choices,), np.uint16),
            "root_values": ((choices, self.players), np.float32),
            "surprise": ((choices,), np.float32),
            "targets": ((ENTRIES_PER_SQUARED_CELL * cells * cells,), np.float32),
            "leaves": ((), np.int64),
            "legal_counts": ((), np.int64),
            "legal": ((decisions,), np.uint16),
            "logits": ((decisions,), np.float32),
            "values": ((AGENTS_MAX,), np.float32),
            "visits": ((decisions,), np.int64),
        }

    def set_setting(self, word: int, value: int) -> None:
        """Change a word of `GameSlots.settings`."""
        self.memory.write(self.arrays.settings, word, value)

    def start(self, slots: IntArray, numbers: IntArray, seeds: Array) -> None:
        """Put new games with these numbers and uint64 seeds into slots."""
        header = np.zeros((len(slots), ga.HEADER_COLUMNS), np.int64)
        header[:, ga.STAGE] = ga.NEW_GAME
        header[:, ga.NUMBER] = numbers
        header[:, ga.SEED] = seeds.view(np.int64)
        header[:, ga.ENDING :] = PLACEHOLDER_ENDING
        self.memory.write(self.arrays.header, slots, header)

    def restore(self, slots: IntArray, columns: ShardColumns, states: Int16Array) -> None:
        """Put unfinished games, which have reached these states, into slots. They play no further opening."""
        self.start(slots, columns.numbers, columns.seeds)
        choice_offsets = counts_to_offsets(columns.counts)
        sample_offsets = columns.sample_offsets()
        openings = counts_to_offsets((columns.flags & replay.OPENING != 0).view(np.uint8))
        header = self.memory.read(self.arrays.header, slots)
        header[:, ga.STAGE] = ga.BEFORE_SEARCH
        header[:, ga.OPENING_LENGTH] = np.diff(openings[choice_offsets])
        header[:, ga.TAKEOVER] = header[:, ga.CHOICE_COUNT] = columns.counts
        header[:, ga.SAMPLE_COUNT] = np.diff(sample_offsets)
        header[:, ga.ENTRY_COUNT] = np.diff(counts_to_offsets(columns.policy_counts)[sample_offsets])
        header[:, ga.PLAYERS : ga.PLAYERS + self.players] = columns.players
        self.memory.write(self.arrays.header, slots, header)
        self.memory.write(self.arrays.states, slots, states)
        self.grow_records(slots)

        games_at_once = max(1, RESTORED_ENTRIES_MAX // self.arrays.targets.shape[1])
        for first in range(0, len(slots), games_at_once):
            last = min(first + games_at_once, len(slots))
            self._write_records(slots[first:last], header[first:last], columns.slice_games(first, last))

    def _write_records(self, slots: IntArray, header: IntArray, columns: ShardColumns) -> None:
        results = SearchResults.from_columns(columns)
        for name, column in RECORD_LENGTHS.items():
            values = getattr(results if hasattr(results, name) else columns, name)
            is_used = _mask_lengths(header[:, column])
            rows = np.zeros(is_used.shape + values.shape[1:], values.dtype)
            rows[is_used] = values
            self.memory.write(getattr(self.arrays, name), (slots, slice(rows.shape[1])), rows)

    def grow_records(self, slots: IntArray) -> None:
        """Lengthen the records of all slots, until those of `slots` can take another choice. No kernel may run."""
        header = self.memory.read(self.arrays.header, slots)
        choices = int(header[:, ga.CHOICE_COUNT].max()) + 1
        entries = int(header[:, ga.ENTRY_COUNT].max()) + count_decisions_max(self.board)
        # Slots that have never had a game are not copied, because untouched pages take no main memory.
        choice_counts = self.memory.read(self.arrays.header, (slice(None), ga.CHOICE_COUNT))
        used = int(np.flatnonzero(choice_counts).max(initial=-1)) + 1
        for name, column in RECORD_LENGTHS.items():
            length = entries if column == ga.ENTRY_COUNT else choices
            old = getattr(self.arrays, name)
            if old.shape[1] < length:
                dtype = self.memory.read(old, slice(0)).dtype
                new = self.memory.zeros((len(old), int(GROWTH * length), *old.shape[2:]), dtype)
                new[:used, : old.shape[1]] = old[:used]
                self.arrays = self.arrays._replace(**{name: new})

    def restart_searches(self, slots: IntArray) -> None:
        """Drop the running searches of these slots, and note that other players take over their games."""
        header = self.memory.read(self.arrays.header, slots)
        header[:, ga.STAGE] = np.minimum(header[:, ga.STAGE], ga.BEFORE_SEARCH)
        header[:, ga.TAKEOVER] = header[:, ga.CHOICE_COUNT]
        self.memory.write(self.arrays.header, slots, header)

    def read_records(self, slots: IntArray) -> GameRecords:
        """Return the records of the games in these slots."""
        header = self.memory.read(self.arrays.header, slots)
        record = {}
        for name, column in RECORD_LENGTHS.items():
            is_used = _mask_lengths(header[:, column])
            record[name] = self.memory.read(getattr(self.arrays, name), (slots, slice(is_used.shape[1])))[is_used]

        results = SearchResults(record["policy_counts"], record["targets"], record["root_values"], record["surprise"])
        endings = header[:, ga.ENDING :]
        columns = ShardColumns(
            counts=header[:, ga.CHOICE_COUNT].astype(np.uint32),
            choices=record["choices"],
            flags=record["flags"].view(np.uint8),
            **results.round_to_columns(),
            players=header[:, ga.PLAYERS : ga.PLAYERS + self.players].astype(np.uint16),
            seeds=header[:, ga.SEED].astype(np.uint64),
            numbers=header[:, ga.NUMBER].copy(),
            hashes=endings[:, replay.HASH].copy(),
            winners=endings[:, replay.WINNER].astype(np.uint8),
            ranks=endings[:, replay.RANKS : replay.RANKS + self.players].astype(np.uint8),
            reasons=endings[:, replay.REASON].astype(np.uint8),
            plies=endings[:, replay.PLIES].astype(np.uint16),
        )
        return GameRecords(columns, header[:, ga.TAKEOVER].copy(), results)


def _mask_lengths(lengths: IntArray) -> Array:
    """For lists of these lengths in the rows of a table, which entries are used, [lists, longest]."""
    return np.arange(lengths.max(initial=0)) < lengths[:, None]
