"""GameReplay: one game with a description of every ply, for replaying as well as for playing."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cache
from math import inf

import numpy as np

from ringrift_core.errors import StorageError
from ringrift_core.game import Board, Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.notation import Position, format_ply, iter_legal_plies
from ringrift_core.game.ply_descriptions import PASSES, describe_gains, describe_ply, describe_victory
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.state_vector import StateVector, rings_at, seat_values
from ringrift_core.play import schemas as api
from ringrift_core.records.recorded_game import SearchSummary

PHASES: Mapping[str, api.Phase] = {
    "ring_placement": "place",
    "movement": "move",
    "capture": "capture",
    "chain_capture": "capture",
    "line_processing": "line",
    "territory_processing": "region",
    "forced_elimination": "region",
}


@dataclass(frozen=True, slots=True)
class UnforcedDecision:
    """A decision that was not forced."""

    ply: int  # number of the ply that it belongs to
    id: int
    findings: SearchSummary | None


class GameReplay:
    """A game that describes each ply when it is complete."""

    def __init__(self, start: str | ConfigKey | Game, *, swap: bool | None = None) -> None:
        """Begin a new game of the configuration `start`, or copy the present position if `start` is a game."""
        if isinstance(start, Game):
            self.game = Game(start.board, start.variant, start.row, None)
        else:
            self.game = Game.start(start, swap=swap)
        self.plies: list[api.PlyDetails] = []
        self.choices: list[UnforcedDecision] = []
        self.continued_at = 0  # number of plies that come from another game
        self._state = self.game.row  # the state before the unfinished ply
        self._findings: SearchSummary | None = None  # the first search result of the unfinished ply
        self._is_mid_ply = False  # whether the last decision left its ply unfinished

    @property
    def board(self) -> Board:
        """The board."""
        return self.game.board

    def apply_decision(self, action_id: int, findings: SearchSummary | None = None, *, forced: bool = False) -> None:
        """Play a legal decision. `findings` summarizes the search that chose it, if there was one."""
        if not forced:
            self.choices.append(UnforcedDecision(len(self.plies), action_id, findings))
        self._findings = self._findings or findings

        game = self.game
        seat = game.player
        phase = game.phase
        turn = game.turn
        game.decide_legal(action_id)
        after = game.row
        self._is_mid_ply = bool(after[at.PLY] == self._state[at.PLY])
        if self._is_mid_ply:
            return

        # The decision has completed a ply, so describe it.
        text = game.plies[-1]
        summary = self._findings
        before = self._state
        searched_plies = None
        if summary is not None and summary.top:
            searched_plies = most_visited_plies(Position(self.board, before), summary)
        ply = api.PlyDetails(
            seat=seat,
            phase=PHASES[phase],
            turn=turn,
            text=text,
            says=narrate_ply(self.board, text, before, after),
            changes=changed_cells(self.board, before, after),
            standing=seat_scores(after),
            values=None if summary is None else win_chance_by_seat(before, summary),
            searched=searched_plies,
            forced=not self.choices or self.choices[-1].ply != len(self.plies),
        )
        self.plies.append(ply)
        self._state = after
        self._findings = None

    def play_forced(self) -> None:
        """Play forced decisions up to the next choice or the end."""
        while len(legal := self.game.legal_decisions()) == 1:
            self.apply_decision(legal[0], forced=True)

    def play_ply(self, text: str) -> None:
        """Play a ply in text notation; RulesError if it is not legal."""
        for action_id in self.game.ids_of(text):
            self.apply_decision(action_id, forced=len(self.game.legal_decisions()) == 1)

    def rewind_to_ply(self, plies: int) -> None:
        """Take back all plies from this number on, and an unfinished one."""
        if self._is_mid_ply:
            self.game.undo()
            self._is_mid_ply = False
        while len(self.plies) > plies:
            self.game.undo()
            self.plies.pop()
        while self.choices and self.choices[-1].ply >= plies:
            self.choices.pop()
        self._state = self.game.row
        self._findings = None

    def replay_decisions(
        self, decisions: Iterable[int], findings: Mapping[int, SearchSummary], *, complete: bool, plies: float = inf
    ) -> None:
        """Play recorded decisions until the game has `plies` plies. Raises StorageError at an illegal one.

        `complete` says whether `decisions` includes the forced ones. `findings` is keyed by the number of the unforced
        decision.
        """
        remaining_decisions = iter(decisions)
        while len(self.plies) < plies:
            legal = self.game.legal_decisions()
            if not legal:
                return
            forced = len(legal) == 1
            action_id = legal[0] if forced and not complete else next(remaining_decisions, None)
            if action_id is None:
                return
            if action_id not in legal:
                raise StorageError(f"the recorded game has an illegal decision after ply {len(self.plies)}")
            self.apply_decision(action_id, None if forced else findings.get(len(self.choices)), forced=forced)


def encode_cell(board: Board, state: StateVector, cell: int) -> str:
    """The state of a cell as schemas.py describes it."""
    code = int(state[at.CODE + cell])
    if code == at.EMPTY:
        return ""
    if code <= at.MARKER_LAST:
        return f"m{code}"
    return f"s{rings_at(board, state, cell)}" if code <= at.STACK_LAST else f"c{code - at.COLLAPSED}"


def changed_cells(board: Board, before: StateVector, after: StateVector) -> dict[int, str]:
    """The new states of the cells that differ."""
    count = board.cell_count
    codes = slice(at.CODE, at.CODE + count)
    # Four arrays with one value per cell describe the stacks. They begin one entry after the end of the codes.
    stacks = slice(codes.stop + 1, codes.stop + 1 + 4 * count)
    has_new_code = before[codes] != after[codes]
    has_new_stack = (before[stacks] != after[stacks]).reshape(4, count).any(axis=0)
    return {int(cell): encode_cell(board, after, int(cell)) for cell in np.flatnonzero(has_new_code | has_new_stack)}


def narrate_ply(board: Board, text: str, before: StateVector, after: StateVector) -> str:
    """Describe what a ply did and gained, as a phrase that follows the player's name."""
    gains = score_gains(int(before[at.PLAYER]), before, after)
    return describe_ply(board, before, text) + describe_gains(text, *gains)


def describe_planned_turn(start: Game, line: Iterable[int]) -> list[api.PlyDetails]:
    """Describe the current turn as far as the principal variation `line` covers it, omitting later passes."""
    replay = GameReplay(start)
    for action_id in line:
        replay.apply_decision(action_id)
        replay.play_forced()
        is_swapped = replay.game.agent_of_seat != start.agent_of_seat  # the turn continues, but with the other player
        if replay.game.over or replay.game.turn != start.turn or is_swapped:
            break
    while not replay.plies:  # the search has not reached the end of a recovery slide
        replay.apply_decision(replay.game.legal_decisions()[0])
    first, *rest = (ply for ply in replay.plies if ply.turn == start.turn)
    return [first, *(ply for ply in rest if ply.text not in PASSES)]


def narrate_plies(plies: Iterable[api.PlyDetails]) -> str:
    """Describe consecutive plies of one player, as a phrase that follows the player's name."""
    return ", then ".join(ply.says for ply in plies)


def score_gains(seat: int, before: StateVector, after: StateVector) -> tuple[int, int]:
    """The cells of territory and the eliminated rings that a seat gained between two states."""
    territory = int(after[at.TERRITORY + seat] - before[at.TERRITORY + seat])
    eliminated = int(after[at.ELIMINATED + seat] - before[at.ELIMINATED + seat])
    return territory, eliminated


def seat_scores(state: StateVector) -> tuple[api.SeatScore, ...]:
    """Return each seat's eliminated rings, territory and rings in hand."""
    columns = (seat_values(state, block) for block in (at.ELIMINATED, at.TERRITORY, at.HAND))
    return tuple(
        api.SeatScore(eliminated=eliminated, territory=territory, hand=hand)
        for eliminated, territory, hand in zip(*columns, strict=True)
    )


def most_visited_plies(position: Position, findings: SearchSummary) -> tuple[api.SearchedPly, ...]:
    """The plies that a search visited in a position, most visits first."""
    texts = (decision_to_ply_text(position, id_) for id_, _, _ in findings.top)
    return tuple(
        api.SearchedPly(text=text, cells=parse_ply_cells(position.board, text), prior=prior, visits=visits)
        for text, (_, prior, visits) in zip(texts, findings.top, strict=True)
    )


def win_chance_by_seat(state: StateVector, findings: SearchSummary) -> tuple[float, ...]:
    """The chance of each seat to win."""
    return tuple(findings.values[agent - 1] for agent in seat_values(state, at.AGENT))


def decision_to_ply_text(position: Position, action_id: int) -> str:
    """Return the text of the ply that a decision begins. If it begins several, the first is used."""
    if not position.leaves_ply_unfinished(action_id):
        return format_ply(position, (action_id,))
    return format_ply(position, next(ids for ids in iter_legal_plies(position) if ids[0] == action_id))


def parse_ply_cells(board: Board, text: str) -> tuple[int, ...]:
    """The numbers of the cells that the text of a ply names, in its order."""
    words = text.replace(">", " ").replace("*", " ").replace("@", " ").split()
    return tuple(board.parse_cell(word) for word in words if "," in word)


def describe_ending(game: Game, reason: str | None) -> str:
    """Describe how a game was won, as a phrase that follows the winner's name. `reason` comes from its record."""
    return "by resignation" if reason == api.RESIGNED else describe_victory(game)


@cache
def build_board_shape(board: Board) -> api.BoardShape:
    """The cells of a board."""
    return api.BoardShape(
        shape="hexagonal" if board.shape.hexagonal else "square", cells=board.cells, names=board.cell_text
    )


def game_rule_thresholds(game: Game) -> api.GameLimits:
    """Return the rings per player, the thresholds for winning, and the length of a line."""
    board = game.board
    players = game.variant.players
    return api.GameLimits(
        rings=board.shape.rings_per_player,
        eliminated=board.rings_to_win(players),
        territory=board.territory_to_win(players),
        line=game.variant.line_length,
    )
