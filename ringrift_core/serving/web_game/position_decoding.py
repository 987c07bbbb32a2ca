"""Builds our position from the web game's board and the moves of the current turn.

Histories are not replayed: the web game's rules differ from ours, and its scenarios do not begin on the empty board.
Kernels do not check their input, so everything that they rely on is checked here.
"""

from collections import Counter
from itertools import groupby
from typing import Any

from ringrift_core.errors import InvalidArgumentError, RulesError
from ringrift_core.game import Game, state_vector
from ringrift_core.game.board import Board
from ringrift_core.game.notation import Position
from ringrift_core.game.rules import array_layout as at
from ringrift_core.serving.web_game.request_schemas import GameState, PastMove, Point, RulesOptions

HEX_LINE_LENGTH = 4  # the web game detects no shorter line on hex boards, whatever the number of players
TURN_MAX = 10_000  # a state has 16 bits for the turn, and a search counts on from there
TURN_OPENERS = frozenset({"place_ring", "skip_placement", "no_placement_action"})
PASSIVE_PREFIXES = ("no_", "skip_", "swap_")


def build_position(state: GameState) -> Position:
    """Convert the state of an active web game to a position with at least one legal decision.

    Raises RulesError if our engine cannot represent it.
    """
    board = Board.of(state.board_type)
    players = len(state.players)
    options = state.rules_options or RulesOptions()
    if state.is_over:
        raise RulesError("the game is over")
    if state.current_phase not in state_vector.PHASE_NAMES:
        raise InvalidArgumentError(f"unknown phase {state.current_phase!r}")
    if options.rings_per_player not in {None, board.shape.rings_per_player}:
        raise InvalidArgumentError(f"ringsPerPlayer must be {board.shape.rings_per_player} on {board.board_type}")

    # The swap is open as long as only seat 1 has moved.
    movers = {move.player for move in state.move_history} or {state.current_player}
    swap = bool(options.swap_rule_enabled) and players == 2 and movers == {1}
    line_length = HEX_LINE_LENGTH if board.shape.hexagonal else board.line_length(players)
    variant = state_vector.GameVariant(players, line_length, swap)
    position = Position(board, state_vector.initial_state(board, variant))

    _write_board(position, state)
    _restore_mid_turn_state(position, state)
    position.state[at.TURN] = _count_turns(state)
    reset_last_standing_rounds(position.state)
    _defer_territory_win(position)
    if not position.legal_decisions():
        raise RulesError(f"seat {state.current_player} has no legal move in {state.current_phase}")
    return position


def current_turn_moves(state: GameState) -> list[PastMove]:
    """The moves that the seat to move has made in this turn."""
    turn: list[PastMove] = []
    if state.current_phase != "ring_placement":
        for move in reversed(state.move_history):
            if move.player != state.current_player or (turn and turn[-1].type in TURN_OPENERS):
                break
            turn.append(move)
    return turn[::-1]


def reset_last_standing_rounds(state: state_vector.StateVector) -> None:
    """Reset the count of rounds toward a last-player-standing win, and fill in the current round for the nets."""
    seats = [seat for seat in range(1, state[at.SEATS] + 1) if state[at.HAND + seat] or state[at.RINGS + seat]]
    state[at.LPS_FIRST] = min(seats, default=0)
    state[at.LPS_EXCLUSIVE] = state[at.LPS_COUNT] = 0
    for seat in seats:
        can_act = bool(state[at.HAND + seat] or state[at.STACKS + seat])
        # 0: the seat has not had its turn in this round; 1: it could not act; 2: it could.
        state[at.LPS_ACTION + seat] = 1 + can_act if seat <= state[at.PLAYER] else 0


def _write_board(position: Position, state: GameState) -> None:
    """Write the pieces, counters, mover and phase of a web game into a position."""
    players = sorted(state.players, key=lambda player: player.player_number)
    seats = list(range(1, len(players) + 1))
    if [player.player_number for player in players] != seats:
        raise InvalidArgumentError(f"the players must have the numbers 1 to {len(players)}")

    # The counters of scenarios need not add up. `load_json_state` gets consistent ones, which are then replaced.
    stacks = {_drop_z_coordinate(key): stack.rings[::-1] for key, stack in state.board.stacks.items() if stack.rings}
    on_board = Counter(owner for rings in stacks.values() for owner in rings)
    off_board = [max(0, position.board.shape.rings_per_player - on_board[seat]) for seat in seats]
    hands = [min(player.rings_in_hand, max(1, limit)) for player, limit in zip(players, off_board, strict=True)]
    territory = Counter(state.board.collapsed_spaces.values())
    fields: dict[str, Any] = {
        "s": {cell: "".join(map(str, rings)) for cell, rings in stacks.items()},
        "m": {_drop_z_coordinate(key): marker.player for key, marker in state.board.markers.items()},
        "c": {_drop_z_coordinate(key): seat for key, seat in state.board.collapsed_spaces.items()},
        "h": hands,
        "e": [max(0, limit - hand) for limit, hand in zip(off_board, hands, strict=True)],
        "t": [territory[seat] for seat in seats],
        "p": state.current_player,
        "f": state_vector.PHASE_CODES[state_vector.PHASE_NAMES.index(state.current_phase)],
    }
    state_vector.load_json_state(position.board, position.state, fields)
    for player in players:
        position.state[at.ELIMINATED + player.player_number] = player.eliminated_rings
        position.state[at.TERRITORY + player.player_number] = player.territory_spaces


def _count_turns(state: GameState) -> int:
    """Count the turns that have begun, by the changes of the mover. Variety depends on this number."""
    movers = [*(move.player for move in state.move_history), state.current_player]
    return min(TURN_MAX, sum(1 for _ in groupby(movers)))


def _restore_mid_turn_state(position: Position, state: GameState) -> None:
    """Infer from this turn's moves which stack must act, and which payment is due."""
    vector = position.state
    phase = position.fields[at.PHASE]
    turn = current_turn_moves(state)
    types = {move.type for move in turn}
    last_move = turn[-1] if turn else PastMove("", state.current_player)
    if turn:
        vector[at.ACTED] = any(not name.startswith(PASSIVE_PREFIXES) for name in types)
    vector[at.RECOVERY_TURN] = "recovery_slide" in types

    forced_key = state.must_move_from_stack_key
    if phase == at.MOVEMENT:
        placed_at = last_move.to if last_move.type == "place_ring" else None
        vector[at.MUST_MOVE] = _find_own_stack(position, placed_at, forced_key)
    elif phase in {at.CAPTURE, at.CHAIN}:
        vector[at.ACTIVE] = _find_own_stack(position, last_move.to, state.chain_capture_position, forced_key)
        if vector[at.ACTIVE] == at.NONE:
            raise InvalidArgumentError(f"the state does not say which stack captures in {state.current_phase}")
        if "place_ring" in types:
            vector[at.MUST_MOVE] = vector[at.ACTIVE]
    elif phase == at.LINES and last_move.type in {"process_line", "choose_line_option"}:
        # The web game processes any further line before it asks for the payment.
        has_line = position.legal_decisions()[0] < position.board.flat[at.SPECIAL_ID]
        vector[at.LINE_DUE] = not has_line and vector[at.STACKS + state.current_player] > 0
    elif phase == at.TERRITORY_PHASE:
        vector[at.REGION_DUE] = last_move.type == "choose_territory_option"


def _defer_territory_win(position: Position) -> None:
    """Keep a game going that our rules would end: the web game needs half of the board with any number of players.

    Lowering the counters by the difference makes the search and the net see the leader's true distance to a win.
    """
    board = position.board
    territory = state_vector.seat_values(position.state, at.TERRITORY)
    minimum = board.territory_to_win(len(territory))
    if max(territory) >= minimum:
        difference = board.territory_to_win(2) - minimum
        for seat, cells in enumerate(territory, 1):
            position.state[at.TERRITORY + seat] = max(0, cells - difference)


def _find_own_stack(position: Position, *places: Point | str | None) -> int:
    """Return the cell of the first of these points or keys that has a stack of the mover, or NONE."""
    for place in places:
        if not place:
            continue
        text = _drop_z_coordinate(place) if isinstance(place, str) else f"{place.x},{place.y}"
        cell = position.board.parse_cell(text)
        if position.fields[at.CODE + cell] == at.STACK + position.fields[at.PLAYER]:
            return cell
    return at.NONE


def _drop_z_coordinate(key: str) -> str:
    return ",".join(key.split(",")[:2])


def build_game(position: Position) -> Game:
    """Wrap a position in a game without a history."""
    fields = position.fields
    variant = state_vector.GameVariant(fields[at.SEATS], fields[at.LINE_LENGTH], bool(fields[at.SWAP_OPEN]))
    return Game(position.board, variant, position.state, None)
