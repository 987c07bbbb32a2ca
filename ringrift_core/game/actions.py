"""Converts between action ids and actions (docs/formats/actions.md).

An id stands for one decision. Its meaning can depend on the state: the same RAY id may be a move, a capture or a
recovery slide, the same ELIM id a line payment or a forced elimination.
"""

from bisect import bisect_right
from dataclasses import dataclass
from enum import StrEnum
from operator import index

import numpy as np

from ringrift_core.errors import RulesError
from ringrift_core.game.geometry import Int32Array
from ringrift_core.game.rules import array_layout as at


class ActionKind(StrEnum):
    """The kinds of action, in the order of their ids."""

    PLACE = "place"  # cell, number = rings 1..3
    RAY = "ray"  # cell -> number = destination cell
    LINE_ALL = "line_all"  # first cell of the run, number = axis
    LINE_SEG = "line_seg"  # first cell of the window, number = axis
    ELIM = "elim"  # cell
    REGION = "region"  # lowest cell, number = border colour relative to the mover 0..3, 4 = none
    SPECIAL = "special"  # number = one of SkipSwapOrNoAction


class SkipSwapOrNoAction(StrEnum):
    """The SPECIAL ids in order; two more ids are reserved."""

    SKIP_PLACEMENT = "skip_placement"
    SKIP_CAPTURE = "skip_capture"
    SKIP_TERRITORY = "skip_territory"
    SKIP_RECOVERY = "skip_recovery"
    SWAP_SIDES = "swap_sides"
    NO_ACTION = "no_action"


@dataclass(frozen=True, slots=True)
class GameAction:
    """A decoded id; the comments in `ActionKind` say what `cell` and `number` mean for each kind."""

    kind: ActionKind
    cell: int
    number: int


ID_BLOCKS = (
    (ActionKind.PLACE, None),
    (ActionKind.RAY, at.RAY_ID),
    (ActionKind.LINE_ALL, at.LINE_ALL_ID),
    (ActionKind.LINE_SEG, at.LINE_SEG_ID),
    (ActionKind.ELIM, at.ELIM_ID),
    (ActionKind.REGION, at.REGION_ID),
    (ActionKind.SPECIAL, at.SPECIAL_ID),
)


class ActionTable:
    """The actions of one board, numbered 0 .. `size` - 1; ids fit uint16."""

    def __init__(
        self, blocks: dict[int, int], axes: int, ray_start: Int32Array, ray_from: Int32Array, ray_to: Int32Array
    ) -> None:
        self.size = blocks[at.ACTIONS]
        self.first = {kind: 0 if key is None else blocks[key] for kind, key in ID_BLOCKS}
        self._per_cell = {
            ActionKind.PLACE: at.PLACE_MAX,
            ActionKind.LINE_ALL: axes,
            ActionKind.LINE_SEG: axes,
            ActionKind.ELIM: 1,
            ActionKind.REGION: at.REGION_COLOURS,
        }
        self._starts = list(self.first.values())
        self._ray_to: list[int] = ray_to.tolist()
        lengths = np.diff(ray_start)
        # For each entry of the ray table, the index of the first entry of the same ray.
        self._ray_begin: list[int] = np.repeat(ray_start[:-1], lengths).tolist()
        self._rays = list(zip(ray_from.tolist(), ray_to.tolist(), strict=True))
        self._ray_number = {pair: i for i, pair in enumerate(self._rays)}

    def validate_id(self, action_id: int) -> int:
        """Convert an id to a plain int. Raises RulesError if it is not an integer or is outside the table."""
        try:
            number = index(action_id)
        except TypeError:
            raise RulesError(f"an action id must be an integer, not {action_id!r}") from None
        if not 0 <= number < self.size:
            raise RulesError(f"action id {number} is outside the table of actions; use 0..{self.size - 1}")
        return number

    def kind(self, action_id: int) -> ActionKind:
        """Kind of a valid id."""
        return ID_BLOCKS[bisect_right(self._starts, action_id) - 1][0]

    def ray_endpoints(self, action_id: int) -> tuple[int, int]:
        """(from, to) of a RAY id."""
        return self._rays[action_id - self.first[ActionKind.RAY]]

    def find_ray_id(self, source: int, landing: int) -> int | None:
        """Return the RAY id that leads from `source` to `landing`, or None if no ray joins them."""
        ray = self._ray_number.get((source, landing))
        return None if ray is None else self.first[ActionKind.RAY] + ray

    def cells_between(self, action_id: int) -> list[int]:
        """Cells strictly between departure and landing of a RAY id, in order."""
        ray = action_id - self.first[ActionKind.RAY]
        return self._ray_to[self._ray_begin[ray] : ray]

    def decode(self, action_id: int) -> GameAction:
        """Return the action of an id. Raises RulesError if the id is outside the table."""
        action_id = self.validate_id(action_id)
        kind = self.kind(action_id)
        block_index = action_id - self.first[kind]
        if kind is ActionKind.RAY:
            return GameAction(kind, *self._rays[block_index])
        if kind is ActionKind.SPECIAL:
            return GameAction(kind, -1, block_index)
        cell, number = divmod(block_index, self._per_cell[kind])
        return GameAction(kind, cell, number + 1 if kind is ActionKind.PLACE else number)

    def encode(self, action: GameAction) -> int:
        """Return the id of an action. Raises RulesError if the table does not have the action."""
        kind = action.kind
        cell = action.cell
        number = action.number
        if kind is ActionKind.RAY:
            if (cell, number) not in self._ray_number:
                raise RulesError(f"no ray leads from cell {cell} to cell {number}: they are not in a straight line")
            block_index = self._ray_number[cell, number]
        elif kind is ActionKind.SPECIAL:
            block_index = number
        else:
            per_cell = self._per_cell[kind]
            offset = number - 1 if kind is ActionKind.PLACE else number
            if not 0 <= offset < per_cell:
                raise RulesError(f"no {kind} action has number {number}")
            block_index = cell * per_cell + offset

        action_id = self.first[kind] + block_index
        if block_index < 0 or action_id >= self.size or self.kind(action_id) is not kind:
            raise RulesError(f"this board has no {kind} action ({cell}, {number})")
        return action_id
