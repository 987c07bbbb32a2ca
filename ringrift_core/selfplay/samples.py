"""Makes training samples from a shard: a net's inputs and targets at each choice that has a policy target."""

from dataclasses import dataclass, fields

import numpy as np
import numpy.typing as npt

from ringrift_core.game import GameBatch
from ringrift_core.game.batch import RaggedIds
from ringrift_core.game.rules import array_layout, jit
from ringrift_core.selfplay.kernels.replay import observe_samples
from ringrift_core.selfplay.played_game import FULL, Float32Array
from ringrift_core.selfplay.shard_arrays import IntArray, dequantize_policy
from ringrift_core.selfplay.shard_replay import Int16Array, ReplayedStates, ShardReplayer

Int8Array = npt.NDArray[np.int8]


@dataclass(frozen=True, slots=True)
class Samples:
    """B samples as arrays. Seats are relative to the player to move: relative seat r moves r seats after that player.

    Results belong to agents, which may swap seats: entry r is the result of the agent that sits on relative seat r in
    this sample, wherever it sits at the end of the game.
    """

    cells: Int8Array  # [B, len(GameBatch.CELL_FIELDS), cells] as from GameBatch.observe
    globals: Int16Array  # [B, len(GameBatch.GLOBAL_FIELDS)]
    legal: RaggedIds  # B lists of ids, ascending
    policy: Float32Array  # [len(legal.ids)] targets over the legal ids, each sample sums to one
    win: Float32Array  # [B, players] one-hot winner
    root_value: Float32Array  # [B, players] win probability found by the search
    agents: IntArray  # [B, players] agent, from 0, on each relative seat
    ownership: Int8Array  # [B, cells] relative seat + 1 of the cell's owner at the end, 0 for nobody
    score: Float32Array  # [B, players, 2] final rings eliminated / rings to win, territory / territory to win
    surprise: Float32Array  # [B] KL divergence of the target from the prior
    states: Int16Array  # [B, words] encoded states
    row_of: IntArray  # [B, 2] number of the game in the shard, number of the choice in the game
    turns_left: IntArray  # [B] turns of all seats that follow this one; 0: the game ends in it

    def __len__(self) -> int:
        return len(self.states)

    def __getitem__(self, index: int | slice | npt.ArrayLike) -> "Samples":
        """Select samples by a slice, an array of indices or a mask, as in NumPy. One index gives a batch of one."""
        rows = np.atleast_1d(np.arange(len(self))[index])  # type: ignore[index]
        # Legal ids and policy targets lie end to end, so move each sample's entries to its new offset.
        starts = self.legal.offsets[rows]
        counts = self.legal.offsets[rows + 1] - starts
        offsets = np.concatenate([[0], np.cumsum(counts)])
        entries = np.repeat(starts - offsets[:-1], counts) + np.arange(offsets[-1])

        names = [field.name for field in fields(self) if field.name not in {"legal", "policy"}]
        arrays = {name: getattr(self, name)[rows] for name in names}
        return Samples(legal=RaggedIds(self.legal.ids[entries], offsets), policy=self.policy[entries], **arrays)


def build_samples(replayer: ShardReplayer, first: int, last: int) -> Samples:
    """Replay the games first .. last - 1 and return their samples. Raises StorageError if one does not replay."""
    columns = replayer.columns
    replayed = replayer.replay(first, last)
    samples = slice(replayer.sample_offsets[first], replayer.sample_offsets[last])
    game_of, choice_of = _game_and_choice_indices(replayer, first, last)
    cells, global_fields = _encode_observations(replayer, replayed.states)

    # The policy targets of the shard lie end to end. Cut out those of these samples.
    offsets = replayer.id_offsets[samples.start : samples.stop + 1]
    entries = slice(offsets[0], offsets[-1])
    offsets = offsets - offsets[0]

    # Results are stored by agent, but the net sees seats relative to the player to move.
    agents = _agents_by_relative_seat(replayed.states, replayer.seats)
    root_values = columns.root_values[samples].astype(np.float32)
    return Samples(
        cells=cells,
        globals=global_fields,
        legal=RaggedIds(replayed.legal, offsets),
        policy=dequantize_policy(columns.policy[entries], offsets),
        win=(agents == columns.winners[first:last][game_of, None] - 1).astype(np.float32),
        root_value=np.take_along_axis(root_values, agents, axis=1),
        agents=agents,
        ownership=_ownership_targets(replayer, replayed, game_of, agents),
        score=_score_targets(replayer, replayed.finals)[game_of[:, None], agents],
        surprise=columns.surprise[samples].astype(np.float32),
        states=replayed.states,
        row_of=np.stack([game_of + first, choice_of], axis=1),
        turns_left=(replayed.finals[game_of, array_layout.TURN] - replayed.states[:, array_layout.TURN]).astype(
            np.int64
        ),
    )


def _game_and_choice_indices(replayer: ShardReplayer, first: int, last: int) -> tuple[IntArray, IntArray]:
    """Return each sample's game, counted from `first`, and the index of its choice within that game."""
    offsets = replayer.choice_offsets
    flags = replayer.columns.flags[offsets[first] : offsets[last]]
    choices = np.flatnonzero(flags & FULL) + offsets[first]
    games = np.repeat(np.arange(last - first), np.diff(replayer.sample_offsets[first : last + 1]))
    return games, choices - offsets[first + games]


def _encode_observations(replayer: ShardReplayer, states: Int16Array) -> tuple[Int8Array, Int16Array]:
    field_count = len(GameBatch.CELL_FIELDS)
    cell_count = replayer.board.cell_count
    cells = np.zeros((len(states), field_count * cell_count), np.int8)
    global_fields = np.zeros((len(states), len(GameBatch.GLOBAL_FIELDS)), np.int16)
    observe_samples(
        jit.as_kernel_arg(replayer.board.flat),
        jit.as_kernel_arg(states),
        jit.as_kernel_arg(cells),
        jit.as_kernel_arg(global_fields),
    )
    return cells.reshape(len(states), field_count, cell_count), global_fields


def _agents_by_relative_seat(states: Int16Array, seats: int) -> IntArray:
    """Return the agent, numbered from 0, on each relative seat, [B, players]."""
    seat_of = (states[:, array_layout.PLAYER, None] - 1 + np.arange(seats)) % seats
    agents: IntArray = np.take_along_axis(_read_per_seat_values(states, array_layout.AGENT, seats), seat_of, axis=1) - 1
    return agents


def _read_per_seat_values(states: Int16Array, block: int, seats: int) -> IntArray:
    """Read the per-seat field at offset `block` from each state, seat 1 first, [B, players]."""
    return states[:, block + 1 : block + 1 + seats].astype(np.int64)


def _ownership_targets(
    replayer: ShardReplayer, replayed: ReplayedStates, game_of: IntArray, agents: IntArray
) -> Int8Array:
    """Return who owns each cell at the end of the game, as relative seat + 1, or 0 for nobody, [B, cells]."""
    seats = replayer.seats
    finals = replayed.finals

    # The code of a collapsed cell is COLLAPSED plus its owner's seat.
    codes = finals[:, array_layout.CODE : array_layout.CODE + replayer.board.cell_count].astype(np.int64)
    owners = codes - array_layout.COLLAPSED
    owners[owners < 0] = 0

    # Seats may be swapped after the sample, so map final seat -> agent -> relative seat at the sample.
    final_agents = _read_per_seat_values(finals, array_layout.AGENT, seats) - 1
    relative_seats = np.argsort(agents, axis=1)  # relative seat of each agent at the sample
    label_by_seat = np.zeros((len(agents), seats + 1), np.int8)  # by final seat, 0 = nobody
    label_by_seat[:, 1:] = np.take_along_axis(relative_seats, final_agents[game_of], axis=1) + 1
    ownership: Int8Array = np.take_along_axis(label_by_seat, owners[game_of], axis=1)
    return ownership


def _score_targets(replayer: ShardReplayer, finals: Int16Array) -> Float32Array:
    """Rings eliminated and territory by agent, as fractions of the amount that wins, [games, players, 2]."""
    board = replayer.board
    seats = replayer.seats

    # In a stalemate, rings in hand count as eliminated (R176).
    is_stalemate = finals[:, array_layout.REASON, None] >= array_layout.STALEMATE_TERRITORY
    eliminated_rings = _read_per_seat_values(finals, array_layout.ELIMINATED, seats)
    rings_in_hand = _read_per_seat_values(finals, array_layout.HAND, seats)
    rings = eliminated_rings + is_stalemate * rings_in_hand
    territory = _read_per_seat_values(finals, array_layout.TERRITORY, seats)
    by_seat = np.stack([rings / board.rings_to_win(seats), territory / board.territory_to_win(seats)], axis=2)

    seat_of = np.argsort(_read_per_seat_values(finals, array_layout.AGENT, seats), axis=1)
    scores: Float32Array = np.take_along_axis(by_seat, seat_of[:, :, None], axis=1).astype(np.float32)
    return scores
