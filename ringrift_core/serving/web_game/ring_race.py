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
    """List the placements of three rings if the mover is behind in a race, and otherwise nothing.

    Such a stack can still eliminate a ring in this turn, and its other two stay on the board for later captures.
    """
    fields = position.fields
    if fields[at.SEATS] != 2 or fields[at.RINGS + 1] + fields[at.RINGS + 2] > BOARD_RINGS_MAX:
        return []
    leader_rings = max(fields[at.ELIMINATED + 1], fields[at.ELIMINATED + 2])
    if leader_rings < RACE_LENGTH_MIN or fields[at.ELIMINATED + fields[at.PLAYER]] == leader_rings:
        return []
    actions = {decision: position.board.decode(decision) for decision in decisions}
    return [
        decision
        for decision, action in actions.items()
        if action.kind is ActionKind.PLACE and action.number == at.PLACE_MAX
    ]
