"""Describes in plain English what a ply does, and what the player to move has to do (docs/formats/notation.md)."""

import re
from collections.abc import Callable, Collection

from ringrift_core.game.board import Board
from ringrift_core.game.game import Game
from ringrift_core.game.illegal_plies import CELL
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.state_vector import StateVector, count_cap_rings, rings_at

PASSES = {
    "SP": "places nothing",
    "NP": "cannot place a ring",
    "SW": "swaps sides",
    "SC": "does not capture",
    "NM": "cannot move",
    "SR": "does not slide a marker",
    "NL": "has no line",
    "ST": "claims nothing",
    "NT": "has no region to claim",
}
PHASE_PROMPTS = {
    "movement": "Move a stack in a straight line, at least as many cells as it has rings, or capture.",
    "capture": "Capture with the stack that just moved, or stop here.",
    "chain_capture": "The stack that just captured must continue: choose its next capture.",
    "line_processing": "Choose which of your lines becomes territory.",
    "territory_processing": "Claim an enclosed region, or skip.",
    "forced_elimination": "You had no legal move this turn. Choose a stack to lose its top rings.",
}
ENDINGS = {
    "ring": "by eliminating {rings} rings",
    "territory": "by owning more than half of the board",
    "lps_rounds": "as the only player who could still move",
    "lps_early": "as the only player who could still move",
    "stalemate_territory": "with the most territory when nobody could move",
    "stalemate_rings": "with the most eliminated rings when nobody could move",
    "stalemate_markers": "with the most markers when nobody could move",
    "stalemate_last_actor": "by making the last move before nobody could move",
}


def describe_victory(game: Game) -> str:
    """Describe how a game was won, as in "by eliminating 18 rings". Return "" if it is not over."""
    if game.outcome is None:
        return ""
    if game.outcome.reason == "territory" and game.variant.players > 2:  # a third or a quarter can be enough (R062)
        return "by owning more territory than all opponents together"
    return ENDINGS[game.outcome.reason].format(rings=game.board.rings_to_win(game.variant.players))


def describe_ply(board: Board, state: StateVector, text: str) -> str:
    """Describe a ply without its subject, as in "places a ring on 0,0". `state` is the state before the ply."""
    letter, _, rest = text.partition(" ")
    if letter in PASSES:
        return PASSES[letter]
    return _DESCRIBERS[letter](_ParsedPly(board, state, re.findall(CELL, rest), rest))


def describe_gains(text: str, territory: int, eliminated: int) -> str:
    """Describe what a ply gained, as clauses to append to the text of `describe_ply`. Return "" if nothing.

    `territory` and `eliminated` are the cells and rings that the player gained by it.
    """
    letter, _, rest = text.partition(" ")
    gains = []
    if letter in {"M", "C", "K"}:
        if territory:
            markers = _format_counted_noun(territory, "marker")
            gains.append(f"{markers} on the way {_conjugate_become(territory)} territory")
        if eliminated:
            gains.append("landing on a marker eliminates the top ring, which scores for the mover")
    elif letter == "T":
        border_markers = territory - len(rest.split())
        if border_markers:
            markers = _format_counted_noun(border_markers, "marker")
            gains.append(f"{markers} around it {_conjugate_become(border_markers)} territory too")
        if eliminated:
            rings = _format_counted_noun(eliminated, "ring")
            gains.append(f"{rings} in it {'is' if eliminated == 1 else 'are'} eliminated")
    return "".join(f"; {gain}" for gain in gains)


def turn_prompt(game: Game, legal: Collection[str]) -> str:
    """Return the instruction for the player to move, given the texts of the legal plies."""
    if not legal:
        return "The game is over."
    state = game.row
    letters = {text.partition(" ")[0] for text in legal}
    if state[at.LINE_DUE]:
        return "Choose a stack to pay for the line: it loses its top ring."
    if state[at.REGION_DUE]:
        payment = "a buried ring of yours" if state[at.RECOVERY_TURN] else "all rings of your colour on top"
        return f"Choose a stack to pay for the region: it loses {payment}."
    if game.phase == "ring_placement":
        return _placement_prompt(letters)
    if "SR" in letters:
        return "You have no stacks. Slide one of your markers by one cell, or skip."
    if game.phase == "movement" and state[at.MUST_MOVE] != at.NONE:
        name = game.board.cell_text[state[at.MUST_MOVE]]
        return f"Move the stack on {name}, at least as many cells as it has rings, or capture with it."
    return PHASE_PROMPTS[game.phase]


def _placement_prompt(letters: Collection[str]) -> str:
    if "P" not in letters:
        return "You cannot place a ring; continue with your turn."
    alternative = ""
    if "SW" in letters:
        alternative = ", or swap sides"
    elif "SP" in letters:
        alternative = ", or place nothing"
    return f"Place up to 3 rings on an empty cell, or one ring on any stack{alternative}."


class _ParsedPly:
    """The cells that a ply names, and the stacks on them before it."""

    def __init__(self, board: Board, state: StateVector, names: list[str], rest: str) -> None:
        self.names = names
        self.rest = rest
        self._board = board
        self._state = state

    def rings_on_cell(self, number: int) -> str:
        """Return the rings on the cell `names[number]`, or "" if it has no stack."""
        return rings_at(self._board, self._state, self._board.parse_cell(self.names[number]))


def _format_counted_noun(number: int, noun: str) -> str:
    return f"a {noun}" if number == 1 else f"{number} {noun}s"


def _conjugate_become(number: int) -> str:
    return "becomes" if number == 1 else "become"


def _describe_placement(ply: _ParsedPly) -> str:
    if ply.rings_on_cell(0):
        return f"places a ring on the stack on {ply.names[0]}"
    count = int(ply.rest.rsplit(maxsplit=1)[-1])
    return f"places {_format_counted_noun(count, 'ring')} on {ply.names[0]}"


def _describe_move(ply: _ParsedPly) -> str:
    height = len(ply.rings_on_cell(0))
    piece = "a ring" if height == 1 else f"a stack of {height}"
    return f"moves {piece} from {ply.names[0]} to {ply.names[1]}"


def _describe_capture(ply: _ParsedPly) -> str:
    source, target, landing = ply.names
    return f"captures a ring on {target} with the stack on {source}, lands on {landing}"


def _describe_chain_capture(ply: _ParsedPly) -> str:
    return f"captures another ring on {ply.names[1]}, lands on {ply.names[2]}"


def _describe_line(ply: _ParsedPly) -> str:
    return f"turns the line of {len(ply.names)} markers from {ply.names[0]} to {ply.names[-1]} into territory"


def _describe_partial_line(ply: _ParsedPly) -> str:
    return f"turns part of a longer line ({ply.names[0]} to {ply.names[-1]}) into territory without losing a ring"


def _describe_region_claim(ply: _ParsedPly) -> str:
    if len(ply.names) == 1:
        return f"claims the cell {ply.names[0]}"
    return f"claims the region of {len(ply.names)} cells at {ply.names[0]}"


def _describe_slide(ply: _ParsedPly) -> str:
    return f"slides a marker from {ply.names[0]} to {ply.names[1]}"


def _describe_cap(ply: _ParsedPly) -> str:
    rings = ply.rings_on_cell(0)
    cap = count_cap_rings(rings)
    return f"the cap of the stack on {ply.names[0]} ({_format_counted_noun(cap, 'ring')})"


_DESCRIBERS: dict[str, Callable[[_ParsedPly], str]] = {
    "P": _describe_placement,
    "M": _describe_move,
    "C": _describe_capture,
    "K": _describe_chain_capture,
    "RL1": lambda ply: f"{_describe_slide(ply)}, which completes a line; the stack on {ply.names[2]} gives up a ring",
    "RL2": lambda ply: (
        f"{_describe_slide(ply)}, which completes a line; {ply.names[2]} to {ply.names[-1]} become territory"
    ),
    "RF": lambda ply: f"{_describe_slide(ply)}; the stack on {ply.names[2]} gives up a ring",
    "RS": lambda ply: (
        f"strikes the stack on {ply.names[1]} with the marker on {ply.names[0]}; "
        f"the stack on {ply.names[2]} gives up a ring"
    ),
    "L": _describe_line,
    "O1": _describe_line,
    "O2": _describe_partial_line,
    "EL": lambda ply: f"pays for the line with the top ring of the stack on {ply.names[0]}",
    "T": _describe_region_claim,
    "ET": lambda ply: f"pays for the region with {_describe_cap(ply)}",
    "ER": lambda ply: f"pays for the region with a buried ring of the stack on {ply.names[0]}",
    "F": lambda ply: f"has no legal move and loses {_describe_cap(ply)}",
}
