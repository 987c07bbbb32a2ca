"""The record of a finished selfplay game: its choices, the search results at some of them, and its ending."""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
import numpy.typing as npt

from ringrift_core.errors import InvariantError
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.state_vector import END_REASONS
from ringrift_core.selfplay.kernels.replay import EXPLORED, FULL, OPENING

__all__ = ["EXPLORED", "FULL", "OPENING", "GameEnding", "PlayedGame"]

Uint8Array = npt.NDArray[np.uint8]
Uint16Array = npt.NDArray[np.uint16]
Float32Array = npt.NDArray[np.float32]

FLAGS = FULL | OPENING | EXPLORED

CHOICES_MAX = 1 << 16  # the most choices that one game may have
VALUE_SLACK = 1e-3  # tolerance for rounding errors in a mean of probabilities
SURPRISE_MAX = 65504.0  # the largest float16


@dataclass(frozen=True, slots=True)
class GameEnding:
    """How a game ended, by agent. An agent keeps its number when the swap option exchanges seats."""

    hash: int  # state hash of the final state
    winner: int  # agent 1..n
    ranks: tuple[int, ...]  # competition ranks 1..n, agent 1 first
    reason: str  # docs/formats/game-record.md lists the reasons
    plies: int

    @staticmethod
    def of(games: GameBatch, rows: Sequence[int]) -> "list[GameEnding]":
        """Return the endings of the given games of a batch. Raises InvariantError if a game is not over."""
        agents = games.agent_of_seat
        winners = games.winner
        plies = games.plies
        reasons = games.reasons()
        endings = []
        for row, state_hash, ranks in zip(rows, games.hashes(rows), games.ranks(rows), strict=True):
            if reasons[row] == "active":
                raise InvariantError(f"game {row} of the batch is not over")
            winner = int(agents[row, winners[row] - 1])
            agent_ranks = tuple(ranks[np.argsort(agents[row])].tolist())
            endings.append(GameEnding(int(state_hash), winner, agent_ranks, reasons[row], int(plies[row])))
        return endings


@dataclass(frozen=True, slots=True)
class PlayedGame:
    """One finished game, from the start position of its configuration; forced decisions are left out.

    A choice is a state with at least two legal decisions, reached by `advance()`; a sample is a choice with the flag
    FULL, in the order of the choices.
    """

    choices: Uint16Array  # [choices] ids of the decisions that were played
    flags: Uint8Array  # [choices]
    targets: Sequence[Float32Array]  # [samples] policy target of each, over its legal ids in ascending order
    root_values: Float32Array  # [samples, players] win probability by agent, agent 1 first
    surprise: Float32Array  # [samples] KL divergence of the target from the prior, nats
    players: tuple[int, ...]  # by agent: index into the manifest's table of players
    seed: int  # the game's own seed, 0 .. 2^64 - 1
    number: int  # the game's index in its run, from 0
    ending: GameEnding
    takeover: int | None = None  # number of choices made before the last net and job took over; None if unknown

    @property
    def policy_target_mask(self) -> npt.NDArray[np.bool_]:
        """Which choices have a policy target, [choices]."""
        has_target: npt.NDArray[np.bool_] = (self.flags & FULL) != 0
        return has_target


def check_record_consistency(game: PlayedGame, key: ConfigKey, table_size: int) -> None:
    """Raise InvariantError if the parts of a game's record do not fit together. The game is not replayed."""
    samples = int(game.policy_target_mask.sum())
    shape_checks = (
        game.choices.dtype == np.uint16 and game.choices.ndim == 1 and 0 < len(game.choices) <= CHOICES_MAX,
        game.flags.dtype == np.uint8 and game.flags.shape == game.choices.shape,
        len(game.targets) == samples and game.surprise.shape == (samples,),
        game.root_values.shape == (samples, key.players),
        len(game.players) == len(game.ending.ranks) == key.players,
    )
    if not all(shape_checks):
        raise InvariantError(f"game {game.number}: choices, flags, targets, values and players do not fit together")

    range_checks = (
        not (game.flags & ~np.uint8(FLAGS)).any(),
        all(0 <= player < table_size for player in game.players),
        0 <= game.seed < 1 << 64 and 0 <= game.number < 1 << 63,
        game.ending.reason in END_REASONS[1:] and 1 <= game.ending.winner <= key.players,
        all(1 <= rank <= key.players for rank in game.ending.ranks) and 0 < game.ending.plies < 1 << 15,
    )
    if not all(range_checks):
        raise InvariantError(f"game {game.number}: a flag, player, seed, number or ending is out of its range")

    _check_search_results(game)


def _check_search_results(game: PlayedGame) -> None:
    for target in game.targets:
        if target.ndim != 1 or len(target) < 2 or not np.isfinite(target).all() or target.min() < 0 or not target.any():
            raise InvariantError(
                f"game {game.number}: a policy target is not a distribution over two decisions or more"
            )

    values = game.root_values
    surprise = game.surprise
    if not (np.isfinite(values).all() and np.isfinite(surprise).all()):
        raise InvariantError(f"game {game.number}: a root value or a surprise is not a number")
    if values.size and (values.min() < -VALUE_SLACK or values.max() > 1 + VALUE_SLACK):
        raise InvariantError(f"game {game.number}: a root value is not a probability")
    if surprise.size and (surprise.min() < -VALUE_SLACK or surprise.max() > SURPRISE_MAX):
        raise InvariantError(f"game {game.number}: a surprise is negative or too large")
