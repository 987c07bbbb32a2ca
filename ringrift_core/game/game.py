"""Game: plays one game by text or by action id, and reads and writes its record."""

from copy import deepcopy
from typing import Any

from ringrift_core.errors import RulesError
from ringrift_core.game.board import Board
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.explain import explain_illegal_ply
from ringrift_core.game.game_view import GameOutcome, GameView
from ringrift_core.game.notation import Ids, Position, legal_sequences, likely_id, ply_text
from ringrift_core.game.record import RECORD_VERSION, GameRecord, as_number, parse_header, plies_of
from ringrift_core.game.rules import entries, jit
from ringrift_core.game.rules import layout as at
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.game.state import (
    PHASE_NAMES,
    REASONS,
    StateVector,
    Variant,
    initial_state,
    per_seat,
    state_json,
    write_state,
)
from ringrift_core.game.svg import svg_board
from ringrift_core.game.text_board import text_board
from ringrift_core.game.typed_ply import normalise_ply

SHORT_PLY_CHARS = 32  # placements, moves and captures are shorter


class Game:
    """One game: its start position, the plies played so far and the current position.

    A *ply* is one entry of the record ("M 3,0>3,4"); a *decision* is one action id. Most plies are a single decision;
    a recovery slide takes up to three. Illegal input raises RulesError and changes nothing.
    """

    RULES_DIGEST = RULES_DIGEST

    def __init__(self, board: Board, variant: Variant, row: StateVector, start: dict[str, Any] | None) -> None:
        """Use `start`, `from_state` or `from_json` instead. `row` is a position whose first turn has begun."""
        self.board = board
        self.variant = variant
        self.start_state = start  # JSON state, None for the empty board
        self._first = row
        self._at = Position(board, row.copy())
        self._record: list[tuple[str, Ids]] = []  # complete plies
        self._open: Ids = ()  # decisions of the unfinished ply

    @classmethod
    def start(cls, game: str | ConfigKey, *, swap: bool | None = None) -> "Game":
        """Start a game of a config key such as "hex8_2p"; by default, games of two players have the swap option."""
        key = game if isinstance(game, ConfigKey) else ConfigKey.parse(game)
        board = Board.of(key.board_type)
        offered = key.players == 2 if swap is None else swap
        if offered and key.players != 2:
            raise RulesError("the swap option exists only in two-player games (R180)")
        return cls._begin(board, Variant(key.players, board.line_length(key.players), offered), None)

    @classmethod
    def from_state(cls, game: str | ConfigKey, state: dict[str, Any]) -> "Game":
        """Start a game, without the swap option, from a JSON position at the start of a turn.

        docs/formats/game-record.md describes the JSON form. RulesError says why a state is not a valid position.
        """
        key = game if isinstance(game, ConfigKey) else ConfigKey.parse(game)
        if type(state) is not dict:
            raise RulesError("invalid game state: it must be a JSON object")
        board = Board.of(key.board_type)
        variant = Variant(key.players, board.line_length(key.players), swap=False)
        return cls._begin(board, variant, deepcopy(state))

    @classmethod
    def from_json(cls, record: GameRecord, *, plies: int | None = None) -> "Game":
        """Replay the first `plies` plies of a record (docs/formats/game-record.md); None: all, then check its end.

        RulesError names the illegal ply or says what is wrong with the head or the end.
        """
        header = parse_header(record)
        if header.start_state is None:
            game = cls.start(header.key, swap=header.swap)
        elif header.swap:
            raise RulesError(
                "invalid game record: a game that starts from a custom position (init) has no swap option, so sw "
                "must be 0"
            )
        else:
            game = cls.from_state(header.key, header.start_state)
        if header.line_length not in {None, game.variant.line_length}:
            raise RulesError(
                f"invalid game record: the line length L is {header.line_length}, but in this game lines have "
                f"{game.variant.line_length} markers (R120)"
            )
        for number, text in enumerate(plies_of(record, plies), 1):
            try:
                game.play(text)
            except RulesError as error:
                raise RulesError(f"ply {number}: {error}") from None
        if plies is None:
            game.check_end(record.get("end"))
        return game

    def check_end(self, end: object) -> None:
        """Raise RulesError if the `end` of a record contradicts the current position; None is always accepted."""
        if end is None:
            return
        if not isinstance(end, dict):
            raise RulesError("invalid game record: 'end' must be a JSON object or null")
        here = {
            "r": REASONS[self._at.read[at.REASON]] if self.over else "truncated",
            "w": self._at.read[at.WINNER] or None,
            "n": len(self._record),
            "hash": f"{self.hash():016x}",
        }
        for key, value in here.items():
            if key in end and as_number(end[key]) != value:
                raise RulesError(
                    f"the game record has an inconsistent end: {key} is {end[key]!r}, but replaying the plies "
                    f"gives {value!r}"
                )

    def to_json(self, game_id: str) -> GameRecord:
        """The record of the game: head, plies, end (null while the game is active)."""
        header: GameRecord = {
            "record_version": RECORD_VERSION,
            "id": game_id,
            "bd": self.board.board_type,
            "n": self.variant.players,
            "sw": int(self.variant.swap),
        }
        if self.start_state is not None:
            header["init"] = self.start_state
        outcome, end = self.outcome, None
        if outcome is not None:
            end = {
                "r": outcome.reason,
                "w": outcome.winner,
                "rk": outcome.ranks,
                "n": len(self._record),
                "tn": self.turn,
                "agents": outcome.agents,
                "hash": f"{self.hash():016x}",
            }
        return {**header, "plies": self.plies, "end": end}

    @classmethod
    def _begin(cls, board: Board, variant: Variant, state: dict[str, Any] | None) -> "Game":
        vector = initial_state(board, variant)
        if state is not None:
            write_state(board, vector, state)
            if vector[at.PHASE] != at.PLACEMENT or set(state) & {"mm", "cc", "le", "rt"}:
                raise RulesError(
                    "invalid game state: a game can only begin at the start of a turn ('f' must be rp, without "
                    "'mm', 'cc', 'le' or 'rt')"
                )
        entries.begin_game(jit.for_kernel(board.flat), jit.for_kernel(vector))
        return cls(board, variant, vector, state)

    # ---- state ----

    @property
    def config_key(self) -> ConfigKey:
        """Board type and number of players."""
        return ConfigKey(self.board.board_type, self.variant.players)

    @property
    def player(self) -> int:
        """Seat to move."""
        return self._at.read[at.PLAYER]

    @property
    def phase(self) -> str:
        """Name of the phase, such as "ring_placement"."""
        return PHASE_NAMES[self._at.read[at.PHASE]]

    @property
    def over(self) -> bool:
        """True when the game has ended."""
        return self._at.read[at.REASON] != 0

    @property
    def turn(self) -> int:
        """Number of the turn, from 1."""
        return self._at.read[at.TURN]

    @property
    def agent_of_seat(self) -> list[int]:
        """The agent in each seat, seat 1 first; swap_sides exchanges them."""
        return per_seat(self._at.state, at.AGENT)

    @property
    def plies(self) -> list[str]:
        """Texts of all complete plies, bookkeeping plies such as "NP" included."""
        return [text for text, _ in self._record]

    @property
    def record(self) -> list[tuple[str, Ids]]:
        """Text and decisions of every complete ply."""
        return list(self._record)

    @property
    def decisions(self) -> list[int]:
        """Every decision so far, those of an unfinished ply included."""
        return [action_id for _, ids in self._record for action_id in ids] + list(self._open)

    @property
    def row(self) -> StateVector:
        """A copy of the state row (rules/layout.py)."""
        return self._at.state.copy()

    def state(self) -> dict[str, Any]:
        """The state in the JSON form of game records."""
        return state_json(self.board, self._at.state)

    def hash(self) -> int:
        """62-bit hash of the state, stable across versions and machines."""
        return int(entries.hash_state(self._at.g, self._at.s))

    @property
    def outcome(self) -> GameOutcome | None:
        """The result, None while the game is active."""
        if not self.over:
            return None
        state = self._at.state
        entries.ranking(self._at.s, self._at.w)
        ranks = list(self._at.w[: self.variant.players])
        hands = per_seat(state, at.HAND) if state[at.REASON] >= at.STALEMATE_TERRITORY else [0] * self.variant.players
        winner = int(state[at.WINNER])
        return GameOutcome(
            reason=REASONS[state[at.REASON]],
            winner=winner,
            winner_agent=int(state[at.AGENT + winner]),
            ranks=[int(rank) for rank in ranks],
            agents=self.agent_of_seat,
            territory=per_seat(state, at.TERRITORY),
            eliminated=[a + b for a, b in zip(per_seat(state, at.ELIMINATED), hands, strict=True)],
            markers=per_seat(state, at.MARKERS),
            out_turns=[None if turn == at.NONE else turn for turn in per_seat(state, at.OUT_TURN)],
        )

    # ---- legal moves ----

    def legal_decisions(self) -> list[int]:
        """Ids of the legal decisions, ascending; empty when the game is over."""
        return self._at.legal()

    def legal(self) -> dict[str, Ids]:
        """Text and ids of every legal ply; during an unfinished ply, only of the plies that complete it."""
        if not self._open:
            return {ply_text(self._at, ids): ids for ids in legal_sequences(self._at)}
        before = self._before_ply()
        return {ply_text(before, ids): ids for ids in legal_sequences(before) if ids[: len(self._open)] == self._open}

    def legal_plies(self) -> list[str]:
        """Texts of the legal plies, sorted by code point."""
        return sorted(self.legal())

    # ---- play ----

    def play(self, ply: str) -> None:
        """Play a ply in text notation; case, spacing and similar details do not matter (typed_ply.py).

        RulesError names the broken rule and similar legal plies.
        """
        for action_id in self.ids_of(ply):
            self.decide_legal(action_id)

    def ids_of(self, ply: str) -> Ids:
        """The decisions that play a ply, or complete it if it is unfinished; errors as `play`."""
        text = str(ply)
        if (ids := self._common_ply(text)) is not None:
            return ids
        text = normalise_ply(text)
        if (ids := self._common_ply(text)) is not None:
            return ids
        legal = self.legal()
        ids = legal.get(text)
        if ids is None:
            raise RulesError(explain_illegal_ply(self._before_ply(), legal, text))
        return ids[len(self._open) :]

    def decide(self, action_id: int) -> None:
        """Play one decision by its id; RulesError if it is not legal."""
        number = self.board.actions.number(action_id)
        legal = self._at.legal()
        if number not in legal:
            kind = self.board.actions.kind(number)
            raise RulesError(
                f"decision {number} ({kind}) is not legal in {self.phase}; "
                + (f"there are {len(legal)}: {_some(legal)}" if legal else "the game is over")
            )
        self.decide_legal(number)

    def advance(self) -> list[int]:
        """Play forced decisions up to the next real choice or the end; return their ids."""
        played = []
        while len(legal := self._at.legal()) == 1:
            self.decide_legal(legal[0])
            played.append(legal[0])
        return played

    def undo(self) -> None:
        """Take back the unfinished ply or, if there is none, the last complete one."""
        if self._open:
            self._at = self._at.before_ply()
            self._open = ()
            return
        if not self._record:
            raise RulesError("there is nothing to undo: this is the start of the game")
        self._record.pop()
        self._at = Position(self.board, self._first.copy())
        for _, ids in self._record:
            for action_id in ids:
                self._at.apply(action_id)

    def decide_legal(self, action_id: int) -> None:
        """Play a decision without checking it; it must be legal, such as one of `legal_decisions()`."""
        open_ids = (*self._open, action_id)
        if self._at.leaves_ply_open(action_id):
            self._open = open_ids
        else:
            self._record.append((ply_text(self._before_ply(), open_ids), open_ids))
            self._open = ()
        self._at.apply(action_id)

    def _common_ply(self, text: str) -> Ids | None:
        """The decision of a legal placement, move, capture or skip, found without writing out all legal plies."""
        action_id = None if self._open or len(text) > SHORT_PLY_CHARS else likely_id(self.board, text)
        if action_id is None or action_id not in self._at.legal() or self._at.leaves_ply_open(action_id):
            return None
        return (action_id,) if ply_text(self._at, (action_id,)) == text else None

    def _before_ply(self) -> Position:
        return self._at.before_ply() if self._open else self._at

    # ---- display ----

    def view(self) -> GameView:
        """What a picture of the position shows."""
        position = self.row, self.player, self.phase, self.turn, self.agent_of_seat
        return GameView(
            self.board, self.variant, self.config_key, *position, self.record, self.legal_decisions(), self.outcome
        )

    def text(self) -> str:
        """The board and the hands as plain text."""
        return text_board(self.view())

    def svg(self, *, targets: bool = True) -> str:
        """A picture of the position with the last ply and, if `targets`, the legal targets."""
        return svg_board(self.view(), targets=targets)


def _some(ids: list[int]) -> str:
    return ", ".join(map(str, ids[:12])) + (", ..." if len(ids) > 12 else "")
