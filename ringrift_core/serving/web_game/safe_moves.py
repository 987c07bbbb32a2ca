"""Finds the legal decisions that the web game accepts, and those after which it can finish the turn."""

from typing import NamedTuple

from ringrift_core.game.actions import ActionKind
from ringrift_core.game.notation import Position
from ringrift_core.game.rules import array_layout as at
from ringrift_core.serving.web_game.request_schemas import WebCallerKind

LOOKAHEAD_POSITIONS_MAX = 2000  # positions tried per request; chain captures can have millions
CLAIM_POSITIONS_MAX = 200  # positions tried per capture, among the orders of its lines, regions and payments
DEPTH_MAX = 100  # most decisions of a turn that the lookahead follows
# After a slide, the web game takes a run of this length for the line, even where a line needs four markers.
SQUARE8_DETECTED_RUN = 3


def list_accepted_moves(position: Position, caller: WebCallerKind, *, has_claimed_region: bool = False) -> list[int]:
    """List the legal decisions that the caller offers and can play. The list can be empty only in recovery."""
    legal = position.legal_decisions()
    phase = position.fields[at.PHASE]
    actions = position.board.actions
    first_special_id = actions.first[ActionKind.SPECIAL]
    if phase == at.PLACEMENT:
        return _filter_placements(legal, first_special_id, caller) or legal
    if position.fields[at.PENDING]:
        return legal[:1]  # the web game completes a slide itself
    if first_special_id + at.SKIP_RECOVERY in legal:
        if caller is WebCallerKind.SANDBOX:
            return []
        return [slide for slide in legal[:-1] if _is_playable_slide(position, slide)]
    if phase == at.LINES:
        whole_lines = [decision for decision in legal if actions.kind(decision) is not ActionKind.LINE_SEG]
        return [decision for decision in whole_lines if not is_overlength_line(position, decision)] or whole_lines
    is_unavailable = {
        first_special_id + at.SKIP_CAPTURE: caller is WebCallerKind.SERVER,
        first_special_id + at.SKIP_TERRITORY: has_claimed_region,
    }
    return [decision for decision in legal if not is_unavailable.get(decision)] or legal


def is_overlength_line(position: Position, decision: int) -> bool:
    """Whether a decision processes a line that is longer than needed, which makes the web game loop forever."""
    board = position.board
    if board.actions.kind(decision) is not ActionKind.LINE_ALL:
        return False
    action = board.decode(decision)
    cells = position.line_cells(action.cell, action.number, whole=True)
    return len(cells) > board.line_length(position.fields[at.SEATS])


class HangingMoveLookahead:
    """Detects decisions that hang the web game.

    It searches to the end of the turn's movement, since a placement or capture can force such a move later.
    """

    def __init__(self, position: Position, caller: WebCallerKind) -> None:
        self._position = Position(position.board, position.state.copy())
        self._caller = caller
        self._positions_left = LOOKAHEAD_POSITIONS_MAX

    def avoids_hang(self, decision: int, depth: int = 0) -> bool:
        """Whether the web game can finish the turn after a decision, with some accepted continuation.

        It cannot after a long line, a recovery that the caller cannot play, or a capture whose chain reopens.
        """
        position = self._position
        if position.fields[at.PHASE] >= at.LINES:
            return True
        saved_state = position.state.copy()
        landing = _find_capture_landing(position, decision)
        position.apply(decision)
        self._positions_left -= 1
        if position.fields[at.PHASE] == at.LINES:
            is_safe = not any(is_overlength_line(position, line) for line in position.legal_decisions())
            if is_safe and landing is not None and self._caller is WebCallerKind.SERVER:
                is_safe = not self._may_reopen_chain(landing)
        elif self._positions_left <= 0 or depth >= DEPTH_MAX:
            is_safe = True
        else:
            is_safe = any(self.avoids_hang(move, depth + 1) for move in list_accepted_moves(position, self._caller))
        position.state[:] = saved_state
        return is_safe

    def _may_reopen_chain(self, landing: int) -> bool:
        """Whether the turn's claims and payments can give a further capture to the stack that has just captured.

        The online game looks for that capture after it has ended the turn, and then refuses every move. It chooses
        the claims and payments itself, so all of their orders are tried.
        """
        seat = self._position.fields[at.PLAYER]
        claims = explore_claims(self._position)
        self._positions_left -= claims.positions_tried
        return any(not _has_ended_online(end) and _can_capture(end, seat, landing) for end in claims.endings)


class ClaimOutcomes(NamedTuple):
    """The positions in which a turn can end, and the work that it took to find them."""

    endings: list[Position]
    positions_tried: int


def explore_claims(start: Position) -> ClaimOutcomes:
    """Play a turn's claims and payments in every order, up to a limit. The online game never leaves a region."""
    position = Position(start.board, start.state.copy())
    skip_territory = position.board.actions.first[ActionKind.SPECIAL] + at.SKIP_TERRITORY
    pending_states = [position.state.copy()]
    seen_states: set[bytes] = set()
    endings = []
    positions_tried = 0
    while pending_states and len(seen_states) < CLAIM_POSITIONS_MAX:
        state = pending_states.pop()
        if state.tobytes() in seen_states:
            continue
        seen_states.add(state.tobytes())
        position.state[:] = state
        if position.fields[at.REASON] or position.fields[at.PHASE] == at.PLACEMENT:  # the turn has ended
            endings.append(Position(position.board, state))
            continue
        for decision in position.legal_decisions():
            if decision != skip_territory:
                position.state[:] = state
                position.apply(decision)
                positions_tried += 1
                pending_states.append(position.state.copy())
    return ClaimOutcomes(endings, positions_tried)


def _find_capture_landing(position: Position, decision: int) -> int | None:
    """Return the cell on which a capture lands, or None for any other decision."""
    actions = position.board.actions
    if actions.kind(decision) is not ActionKind.RAY or position.capture_target(decision) is None:
        return None
    _, landing = actions.ray_endpoints(decision)
    return landing


def _has_ended_online(position: Position) -> bool:
    """Whether the game is over by the web game's rules, in which territory wins only above half of the board."""
    fields = position.fields
    if fields[at.REASON] == at.BY_TERRITORY:
        return fields[at.TERRITORY + fields[at.WINNER]] >= position.board.territory_to_win(2)
    return bool(fields[at.REASON])


def _can_capture(position: Position, seat: int, cell: int) -> bool:
    """Whether a seat has a stack on a cell that can capture. This overwrites the phase of the position."""
    if position.fields[at.CODE + cell] != at.STACK + seat:
        return False
    position.state[at.REASON] = 0
    position.state[at.PHASE] = at.CHAIN
    position.state[at.ACTIVE] = cell
    return bool(position.legal_decisions())


def _filter_placements(legal: list[int], special: int, caller: WebCallerKind) -> list[int]:
    """Keep the decisions of the placement phase that the caller offers. `special` is the first SPECIAL id.

    The sandbox places single rings and never swaps. The server offers more rings only where a single one is legal.
    """
    singles = [decision for decision in legal if decision < special and decision % at.PLACE_MAX == 0]
    if caller is WebCallerKind.SANDBOX:
        return singles + [decision for decision in legal if decision >= special and decision != special + at.SWAP_SIDES]
    cells = {decision // at.PLACE_MAX for decision in singles}
    return [decision for decision in legal if decision >= special or decision // at.PLACE_MAX in cells]


def _is_playable_slide(position: Position, decision: int) -> bool:
    """Whether the first run that the server detects after a slide is a line."""
    board = position.board
    line_length = position.fields[at.LINE_LENGTH]
    source, landing = board.actions.ray_endpoints(decision)
    if position.fields[at.CODE + landing] != at.EMPTY:
        return False
    detected_length = SQUARE8_DETECTED_RUN if board.board_type == "square8" else line_length
    for dx, dy in board.axes:
        run = 1 + sum(_count_consecutive_markers(position, landing, (sign * dx, sign * dy), source) for sign in (1, -1))
        if run >= detected_length:
            return run >= line_length
    return False


def _count_consecutive_markers(position: Position, start: int, step: tuple[int, int], vacated: int) -> int:
    """Count the mover's consecutive markers beyond `start` in one direction."""
    board = position.board
    x, y = position.board.cells[start]
    count = 0
    while True:
        x += step[0]
        y += step[1]
        cell = board.index.get((x, y), board.cell_count)
        if cell == vacated or position.fields[at.CODE + cell] != position.fields[at.PLAYER]:
            return count
        count += 1
