"""Read-only records of a game: its outcome, and all that a picture of its position shows."""

from dataclasses import dataclass

from ringrift_core.game.board import Board
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.notation import Ids
from ringrift_core.game.state_vector import GameVariant, StateVector


@dataclass(frozen=True, slots=True)
class GameOutcome:
    """Result of a finished game. Lists are by seat, seat 1 first; `agents` has the agent in each seat at the end."""

    reason: str
    winner: int  # seat
    winner_agent: int
    ranks: list[int]  # competition ranks 1..n
    agents: list[int]
    territory: list[int]
    eliminated: list[int]  # plus the rings in hand after a stalemate (R176)
    markers: list[int]
    out_turns: list[int | None]  # turn in which the last ring was lost, None = never


@dataclass(frozen=True, slots=True)
class GameView:
    """The properties of a `Game` at one moment."""

    board: Board
    variant: GameVariant
    config_key: ConfigKey
    row: StateVector
    player: int
    phase: str
    turn: int
    agent_of_seat: list[int]
    record: list[tuple[str, Ids]]
    legal_decisions: list[int]
    outcome: GameOutcome | None
