"""The requests of the web game, reduced to the fields that we use.

Bodies reach tens of megabytes, nearly all in `history`. msgspec skips unknown fields without building objects for them.
"""

from enum import StrEnum
from typing import Annotated, Any

from msgspec import Meta, Struct, field

from ringrift_core.game.config_key import ConfigKey

BODY_BYTES_MAX = 64 << 20
ITEMS_MAX = 512  # cells of a board, or rings of a stack
MOVES_MAX = 50_000

Name = Annotated[str, Meta(max_length=128)]
Seat = Annotated[int, Meta(ge=1, le=4)]
Count = Annotated[int, Meta(ge=0, lt=1000)]
Difficulty = Annotated[int, Meta(ge=1, le=10)]
BOUNDED = Meta(max_length=ITEMS_MAX)


class WebCallerKind(StrEnum):
    """The two parts of the game that request moves; they accept different ones."""

    SERVER = "server"  # online games
    SANDBOX = "sandbox"  # games in the browser


class WebStructBase(Struct, rename="camel", omit_defaults=True, frozen=True):
    """An object of the game. Unset fields are omitted, because the game distinguishes null from absent."""


class Point(WebStructBase, frozen=True):
    """A cell or a direction; only hex boards have `z`."""

    x: int
    y: int
    z: int | None = None


Points = Annotated[tuple[Point, ...], BOUNDED]


class MarkerLine(WebStructBase, frozen=True):
    """A run of markers."""

    positions: Points
    player: int | None = None
    length: int | None = None
    direction: Point | None = None


class Region(WebStructBase, frozen=True):
    """A disconnected region; `controlling_player` is the colour of its border."""

    spaces: Points
    controlling_player: int | None = None
    is_disconnected: bool = False


class Elimination(WebStructBase, frozen=True):
    """The stack that loses rings."""

    position: Point
    cap_height: int | None = None
    total_height: int | None = None


class PastMove(WebStructBase, frozen=True):
    """A move of the history."""

    type: Name
    player: int
    to: Point | None = None


class Move(PastMove, frozen=True):
    """A ply with all its details."""

    source: Point | None = field(default=None, name="from")
    capture_target: Point | None = None
    placement_count: int | None = None
    placed_on_stack: bool | None = None
    formed_lines: Annotated[tuple[MarkerLine, ...], BOUNDED] | None = None
    collapsed_markers: Points | None = None
    disconnected_regions: Annotated[tuple[Region, ...], BOUNDED] | None = None
    elimination_context: Name | None = None
    elimination_from_stack: Elimination | None = None
    recovery_mode: Name | None = None
    recovery_option: int | None = None
    option: int | None = None  # the game also uses this name for `recovery_option`
    collapse_positions: Points | None = None
    extraction_stacks: Annotated[tuple[Name, ...], BOUNDED] | None = None


class Stack(WebStructBase, frozen=True):
    """The owners of a stack's rings, from the top down."""

    rings: Annotated[tuple[Seat, ...], BOUNDED]


class Marker(WebStructBase, frozen=True):
    """A marker's owner."""

    player: Seat


class BoardState(WebStructBase, frozen=True):
    """The occupied cells, by keys such as "1,-4,3"."""

    stacks: Annotated[dict[Name, Stack], BOUNDED]
    markers: Annotated[dict[Name, Marker], BOUNDED]
    collapsed_spaces: Annotated[dict[Name, Seat], BOUNDED]


class PlayerState(WebStructBase, frozen=True):
    """The counters of a seat."""

    player_number: Seat
    rings_in_hand: Count
    eliminated_rings: Count
    territory_spaces: Count


class RulesOptions(WebStructBase, frozen=True):
    """The options of a game."""

    swap_rule_enabled: bool | None = None
    rings_per_player: int | None = None


class GameState(WebStructBase, frozen=True):
    """A position in any phase."""

    board_type: Name
    board: BoardState
    players: Annotated[tuple[PlayerState, ...], Meta(min_length=2, max_length=4)]
    current_player: Seat
    current_phase: Name
    id: Name = ""
    game_status: Name = "active"
    winner: int | None = None
    move_history: Annotated[tuple[PastMove, ...], Meta(max_length=MOVES_MAX)] = ()
    chain_capture_position: Point | None = None
    must_move_from_stack_key: Name | None = None
    rules_options: RulesOptions | None = None
    lps_tracking: WebStructBase | None = None  # only its presence matters

    @property
    def key(self) -> ConfigKey:
        """The board and the number of players. Raises RulesError for an unknown board."""
        return ConfigKey(self.board_type, len(self.players))

    @property
    def is_over(self) -> bool:
        """Whether the game has ended by its own rules."""
        return self.current_phase == "game_over" or self.game_status in {"completed", "finished", "abandoned"}


class WebPositionRequest(Struct, frozen=True):
    """The body of `/ai/evaluate_position`."""

    game_state: GameState


class SeatScoreRequest(WebPositionRequest, frozen=True):
    """The body of `/ai/evaluate`."""

    player_number: Seat


class WebMoveRequest(SeatScoreRequest, frozen=True):
    """The body of `/ai/move`."""

    difficulty: Difficulty = 5
    ai_type: Name | None = None  # does not select the player: the lobby sends `heuristic` at any difficulty
    seed: int | None = None  # the same for a whole game

    @property
    def caller(self) -> WebCallerKind:
        """The part of the game that has sent the request."""
        if self.ai_type is None and self.game_state.lps_tracking is None:
            return WebCallerKind.SANDBOX
        return WebCallerKind.SERVER


class MoveValidationRequest(WebPositionRequest, frozen=True):
    """The body of `/rules/evaluate_move`."""

    move: Move


class ChoiceRequest(Struct, frozen=True):
    """The body of `/ai/choice/NAME`; the selected option is returned unchanged."""

    options: Annotated[list[str | dict[str, Any]], Meta(min_length=1, max_length=ITEMS_MAX)]
    difficulty: Difficulty = 5


class LadderHealthQuery(Struct, frozen=True):
    """The filters of `/internal/ladder/health`."""

    board_type: Name | None = None
    num_players: int | None = None
    difficulty: int | None = None
