"""Finds the ways out of a race in which two players each eliminate one ring per turn.

Whoever leads such a race wins it, on a large board up to 190 turns later. The nets rate it as even until its last
few turns, so they race along (docs/design/search.md#races).
"""

from collections.abc import Iterable

from ringrift_core.game.actions import ActionKind
from ringrift_core.game.notation import Position
from ringrift_core.game.rules import array_layout as at

# The rings that the leader has eliminated. The small boards end sooner, and there the nets judge a race well.
RACE_LENGTH_MIN = 18
BOARD_RINGS_MAX = 4  # with more rings on the board, a search soon finds a turn that eliminates several
WINNING_CHANCE = 0.75  # a search that expects this much has found its own way out


def list_race_exits(position: Position, decisions: Iterable[int]) -> list[int]:
    """List the placements of three rings if the mover may lose a race, and otherwise nothing.

    Such a stack can still eliminate a ring in this turn, and its other two stay on the board for later captures.
    """
    fields = position.fields
    if fields[at.SEATS] != 2 or fields[at.RINGS + 1] + fields[at.RINGS + 2] > BOARD_RINGS_MAX:
        return []
    leader_rings = max(fields[at.ELIMINATED + 1], fields[at.ELIMINATED + 2])
    if leader_rings < RACE_LENGTH_MIN or _is_winning_race(position):
        return []
    actions = {decision: position.board.decode(decision) for decision in decisions}
    return [
        decision
        for decision, action in actions.items()
        if action.kind is ActionKind.PLACE and action.number == at.PLACE_MAX
    ]


def _is_winning_race(position: Position) -> bool:
    """Whether the mover finishes first, even if the opponent eliminates a ring in every turn."""
    fields = position.fields
    mover = fields[at.PLAYER]
    opponent = 3 - mover
    rings_to_win = position.board.rings_to_win(2)
    rings_needed = rings_to_win - fields[at.ELIMINATED + mover]
    # Once the hand is empty, each further ring may need a turn to get in line with a marker.
    extra_turns = max(0, rings_needed - fields[at.HAND + mover])
    return rings_needed + extra_turns <= rings_to_win - fields[at.ELIMINATED + opponent]
