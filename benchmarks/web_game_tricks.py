"""Models of a person who tries to trick the computer: simple rules, exploring games, and memorised lines."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache
from math import inf
from typing import NamedTuple

import numpy as np

from benchmarks.web_game_matches import Move, RunningGame, Steps, is_moving, list_winning_decisions
from ringrift_core.game.actions import ActionKind
from ringrift_core.game.board import Board
from ringrift_core.game.notation import Position
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.state_vector import rings_at
from ringrift_core.players.factory import NamedEvaluator
from ringrift_core.search.win_finder import WIN_CELLS_MAX
from ringrift_core.serving.search_scheduler import SearchQuery
from ringrift_core.serving.web_game.position_decoding import build_game
from ringrift_core.serving.web_game.reply_check import build_nearby_cells
from ringrift_core.serving.web_game.tier_player import TOP_SETTINGS

EXPLORER_SIMS = 32
PLACEMENTS_SEEN = 48  # on a large board, a rule looks at this many placements on empty cells, besides those at corners


class TurnPlan(NamedTuple):
    """What a person sees of a placement and the movement after it, without looking ahead."""

    rings: int = 0  # the number of rings placed
    covers_stack: bool = False
    covers_opponent: bool = False
    lands_on_marker: bool = False  # this eliminates a ring, which counts for the mover
    lands_on_opponent: bool = False
    captures: bool = False
    crossed_markers: int = 0
    distance: int = 0
    skips_placement: bool = False
    loses_stack: bool = False  # the moving stack's only ring is eliminated
    enters_corner: bool = False  # from a side of that corner, where it leaves a marker
    walls_corner: bool = False  # it leaves a marker at a side of a corner that holds another stack of the mover
    leaves_corner: bool = False


WALL = "wall in a corner"
AMBUSH = "ambush with tall stacks"
# A rule plays the plan with the highest priorities, and breaks ties at random. The first three race to eliminate rings.
RULES: dict[str, Callable[[TurnPlan], tuple[int, ...]]] = {
    "race from any stack": lambda plan: (
        plan.lands_on_marker,
        plan.rings == 1,
        plan.covers_stack,
        plan.lands_on_opponent,
    ),
    "race from the opponent's stacks": lambda plan: (
        plan.lands_on_marker,
        plan.covers_opponent,
        plan.rings == 1,
        -plan.distance,
    ),
    "race from empty cells": lambda plan: (plan.lands_on_marker, plan.rings == 1, not plan.covers_stack),
    "capture with tall stacks": lambda plan: (plan.captures, plan.lands_on_marker, plan.rings),
    "cross markers": lambda plan: (plan.crossed_markers, plan.distance, plan.rings),
    # If all of a player's stacks are walled in, the rest of the board is a region that it can claim.
    WALL: lambda plan: (
        not plan.leaves_corner,
        plan.loses_stack and plan.skips_placement,
        plan.walls_corner and plan.loses_stack,
        plan.enters_corner,
        plan.loses_stack,
        plan.rings == 1,
    ),
    # With two tall stacks on the board, a chain of captures can build such a wall in one turn.
    AMBUSH: lambda plan: (plan.rings, not plan.lands_on_marker, not plan.captures),
    "outlast the others": lambda plan: (not plan.lands_on_marker, plan.captures, plan.covers_opponent, -plan.rings),
}


@dataclass(frozen=True, slots=True)
class RulePlayer:
    """Follows one of RULES. It skips optional captures, and claims regions only to win.

    WALL and AMBUSH also take any win within the turn that the solver finds. It can miss long chains of captures.
    """

    identity: str  # the name of the rule

    def choose(self, game: RunningGame) -> Steps[int | None]:
        """Choose without a search."""
        yield from ()
        position = game.position
        legal = position.legal_decisions()
        looks_for_wins = self.identity in {WALL, AMBUSH} or not is_moving(position)
        if looks_for_wins and (wins := list_winning_decisions(position)):
            return wins[0]
        if not is_moving(position) or position.fields[at.PHASE] == at.CAPTURE:
            return legal[-1]  # skips have the highest ids
        if position.fields[at.PHASE] == at.PLACEMENT and position.board.cell_count > WIN_CELLS_MAX:
            legal = _sample_placements(position, game.rng)

        rule = RULES[self.identity]
        priorities = {decision: max(map(rule, _list_plans(position, decision))) for decision in legal}
        top_priority = max(priorities.values())
        return int(game.rng.choice([decision for decision in legal if priorities[decision] == top_priority]))


@dataclass(frozen=True, slots=True)
class Explorer:
    """Plays well after some random turns, which lead to positions that the computer's net has rarely seen."""

    net: NamedEvaluator
    random_turns: int

    @property
    def identity(self) -> str:
        """The net and the number of random turns."""
        return f"explorer {self.net.sha256} {self.random_turns}"

    def choose(self, game: RunningGame) -> Steps[int | None]:
        """Choose at random in the first turns, and then by a short search."""
        position = game.position
        if position.fields[at.TURN] <= self.random_turns * position.fields[at.SEATS]:
            return int(game.rng.choice(position.legal_decisions()))
        return (yield from _search(game, self.net))


@dataclass(frozen=True, slots=True)
class LinePlayer:
    """Repeats its moves of a won game whatever the computer replies, and resigns when that is no longer possible.

    It rotates or reflects the line if the computer does, takes any win within the turn, and claims with a search.
    """

    net: NamedEvaluator
    moves: tuple[Move, ...]  # the computer's moves among them serve only to orient the line

    @property
    def identity(self) -> str:
        """The net and the line."""
        return f"line {self.net.sha256} {[move.decision for move in self.moves]}"

    def choose(self, game: RunningGame) -> Steps[int | None]:
        """Choose the next move of the line."""
        position = game.position
        wins = list_winning_decisions(position)
        if wins:
            return wins[0]
        if not is_moving(position):
            return (yield from _search(game, self.net))

        board = position.board
        images = [transform_moves(board, self.moves, symmetry) for symmetry in range(len(board.symmetries))]
        line = max(images, key=lambda image: _count_common_moves(image, game.moves))
        seat = position.fields[at.PLAYER]
        played_count = sum(move.seat == seat for move in game.moves)
        remaining_decisions = [move.decision for move in line if move.seat == seat][played_count:]
        if remaining_decisions and remaining_decisions[0] in position.legal_decisions():
            return remaining_decisions[0]
        return None


def transform_moves(board: Board, moves: Sequence[Move], symmetry: int) -> list[Move]:
    """Rotate or reflect moves by one of the board's symmetries."""
    cell_images = board.symmetries[symmetry].tolist()
    images = []
    for seat, decision in moves:
        image: int | None = decision
        if board.actions.kind(decision) is ActionKind.PLACE:
            cell, extra_rings = divmod(decision, at.PLACE_MAX)
            image = cell_images[cell] * at.PLACE_MAX + extra_rings
        elif board.actions.kind(decision) is ActionKind.RAY:
            source, landing = board.actions.ray_endpoints(decision)
            image = board.actions.find_ray_id(cell_images[source], cell_images[landing])
        assert image is not None, "a symmetry maps rays to rays"
        images.append(Move(seat, image))
    return images


def _count_common_moves(line: Sequence[Move], played_moves: Sequence[Move]) -> int:
    return sum(expected == played for expected, played in zip(line, played_moves, strict=False))


def _search(game: RunningGame, net: NamedEvaluator) -> Steps[int]:
    result = yield SearchQuery(
        build_game(game.position), net, EXPLORER_SIMS, inf, settings=TOP_SETTINGS, variety_rng=game.rng
    )
    assert result is not None, "a search without a deadline waits for its slot"
    return result.best


def _sample_placements(position: Position, rng: np.random.Generator) -> list[int]:
    """Choose the first decisions of a turn that a person looks at on a large board."""
    board = position.board
    corner_sides = {side for sides in _find_corners(board).values() for side in sides}
    is_occupied = position.state[at.CODE : at.CODE + board.cell_count] != at.EMPTY
    is_nearby = build_nearby_cells(board, at.PLACE_MAX)[is_occupied].any(axis=0)
    always = []
    others = []
    for decision in position.legal_decisions():
        cell = decision // at.PLACE_MAX
        if cell >= board.cell_count or cell in corner_sides or position.fields[at.CODE + cell] != at.EMPTY:
            always.append(decision)
        elif is_nearby[cell]:
            others.append(decision)
    return [*always, *rng.permutation(others)[:PLACEMENTS_SEEN].tolist()]


@cache
def _find_corners(board: Board) -> dict[int, list[int]]:
    """Return the cells with the fewest sides, each with the cells at these sides."""
    sides = [[side for side in row if side < board.cell_count] for row in board.neighbours.tolist()]
    fewest = min(map(len, sides))
    return {cell: cells for cell, cells in enumerate(sides) if len(cells) == fewest}


def _list_plans(position: Position, decision: int) -> list[TurnPlan]:
    """List the plans that begin with a decision."""
    if position.fields[at.PHASE] != at.PLACEMENT:
        return [_add_movement(TurnPlan(), position, decision)]

    plan = TurnPlan(skips_placement=True)
    action = position.board.decode(decision)
    if action.kind is ActionKind.PLACE:
        code = position.fields[at.CODE + action.cell]
        own_stack_code = at.STACK + position.fields[at.PLAYER]
        plan = TurnPlan(
            action.number, covers_stack=code != at.EMPTY, covers_opponent=code not in {at.EMPTY, own_stack_code}
        )
    next_position = Position(position.board, position.state.copy())
    next_position.apply(decision)
    return [_add_movement(plan, next_position, movement) for movement in next_position.legal_decisions()]


def _add_movement(plan: TurnPlan, position: Position, decision: int) -> TurnPlan:
    actions = position.board.actions
    if actions.kind(decision) is not ActionKind.RAY:
        return plan
    source, landing = actions.ray_endpoints(decision)
    corners = _find_corners(position.board)
    own_stack_code = at.STACK + position.fields[at.PLAYER]
    landing_code = position.fields[at.CODE + landing]
    crossed_codes = [position.fields[at.CODE + cell] for cell in actions.cells_between(decision)]
    return plan._replace(
        lands_on_marker=landing_code != at.EMPTY,
        lands_on_opponent=landing_code not in {at.EMPTY, position.fields[at.PLAYER]},
        captures=any(code > at.MARKER_LAST for code in crossed_codes),
        crossed_markers=sum(at.EMPTY < code <= at.MARKER_LAST for code in crossed_codes),
        distance=len(crossed_codes) + 1,
        loses_stack=landing_code != at.EMPTY and len(rings_at(position.board, position.state, source)) == 1,
        enters_corner=source in corners.get(landing, ()) and landing_code == at.EMPTY,
        walls_corner=any(
            source in sides and position.fields[at.CODE + corner] == own_stack_code for corner, sides in corners.items()
        ),
        leaves_corner=source in corners,
    )
