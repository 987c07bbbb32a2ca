"""Game: plays one game by text or by action id, and reads and writes its record."""

from copy import copy, deepcopy
from typing import Any, Self

from ringrift_core.errors import RulesError
from ringrift_core.game import state_vector
from ringrift_core.game.board import Board
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.illegal_plies import explain_illegal_ply
from ringrift_core.game.notation import (
    Ids,
    Position,
    format_ply,
    index_legal_plies,
    iter_legal_plies,
    parse_simple_action_id,
)
from ringrift_core.game.record_reader import RECORD_VERSION, GameRecord, coerce_int, extract_plies, parse_header
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules import jit, single_game
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.game.state_vector import GameVariant, StateVector, seat_values
from ringrift_core.game.svg_board import render_svg
from ringrift_core.game.text_board import render_text_board
from ringrift_core.game.typed_plies import normalise_ply
from ringrift_core.game.views import GameOutcome, GameView

SHORT_PLY_CHARS = 32  # no placement, move or capture has a longer text
SHOWN_IDS_MAX = 12  # legal ids listed in an error message


class Game:
    """One game: its start position, the plies played so far and the current position.

    A *ply* is one entry of the record ("M 3,0>3,4"); a *decision* is one action id. Most plies are a single decision;
    a recovery slide takes up to three. Illegal input raises RulesError and changes nothing.
    """

    RULES_DIGEST = RULES_DIGEST

    def __init__(self, board: Board, variant: GameVariant, row: StateVector, start: dict[str, Any] | None) -> None:
        """Use `start`, `from_state` or `from_json` instead. `row` is a position whose first turn has begun."""
        self.board = board
        self.variant = variant
        self.start_state = start  # JSON state, None for the empty board
        self._initial_state = row
        self._position = Position(board, row.copy())
        self._record: list[tuple[str, Ids]] = []  # complete plies
        self._pending_ids: Ids = ()  # decisions of the unfinished ply

    def __copy__(self) -> Self:
        """Return an independent game with the same history."""
        other = object.__new__(type(self))
        vars(other).update(vars(self), _position=copy(self._position), _record=list(self._record))
        return other

    @classmethod
    def start(cls, game: str | ConfigKey, *, swap: bool | None = None) -> "Game":
        """Start a game of a config key such as "hex8_2p"; by default, games of two players have the swap option."""
        key = game if isinstance(game, ConfigKey) else ConfigKey.parse(game)
        board = Board.of(key.board_type)
        has_swap = key.players == 2 if swap is None else swap
        if has_swap and key.players != 2:
            raise RulesError("the swap option exists only in two-player games (R180)")
        return cls._start_from_state(board, GameVariant(key.players, board.line_length(key.players), has_swap), None)

    @classmethod
    def from_state(cls, game: str | ConfigKey, state: dict[str, Any]) -> "Game":
        """Start a game, without the swap option, from a JSON position at the start of a turn.

        docs/formats/game-record.md describes the JSON format. RulesError says why a state is not a valid position.
        """
        key = game if isinstance(game, ConfigKey) else ConfigKey.parse(game)
        if type(state) is not dict:
            raise RulesError("invalid game state: it must be a JSON object")
        board = Board.of(key.board_type)
        variant = GameVariant(key.players, board.line_length(key.players), swap=False)
        return cls._start_from_state(board, variant, deepcopy(state))

    @classmethod
    def from_json(cls, record: GameRecord, *, plies: int | None = None) -> "Game":
        """Replay a game record (docs/formats/game-record.md).

        If `plies` is given, only that many plies are played. Otherwise the record's end is checked too. A RulesError
        names the illegal ply, or says what is wrong with the header or the end.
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

        for number, text in enumerate(extract_plies(record, plies), 1):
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
        actual_end = {
            "r": state_vector.END_REASONS[self._position.fields[at.REASON]] if self.over else "truncated",
            "w": self._position.fields[at.WINNER] or None,
            "n": len(self._record),
            "hash": f"{self.hash():016x}",
        }
        if end.get("r") == "resigned" and not self.over:  # the position does not show who gave up
            del actual_end["r"], actual_end["w"]
        for key, value in actual_end.items():
            if key in end and coerce_int(end[key]) != value:
                raise RulesError(
                    f"the game record has an inconsistent end: {key} is {end[key]!r}, but replaying the plies "
                    f"gives {value!r}"
                )

    def to_json(self, game_id: str) -> GameRecord:
        """Return the record of the game: header, plies and end. The end is null while the game is active."""
        header: GameRecord = {
            "record_version": RECORD_VERSION,
            "id": game_id,
            "bd": self.board.board_type,
            "n": self.variant.players,
            "sw": int(self.variant.swap),
        }
        if self.start_state is not None:
            header["init"] = self.start_state
        outcome = self.outcome
        end = None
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
    def _start_from_state(cls, board: Board, variant: GameVariant, state: dict[str, Any] | None) -> "Game":
        vector = state_vector.initial_state(board, variant)
        if state is not None:
            state_vector.load_json_state(board, vector, state)
            if vector[at.PHASE] != at.PLACEMENT or set(state) & {"mm", "cc", "le", "rt"}:
                raise RulesError(
                    "invalid game state: a game can only begin at the start of a turn ('f' must be rp, without "
                    "'mm', 'cc', 'le' or 'rt')"
                )
        single_game.begin_game(jit.as_kernel_arg(board.flat), jit.as_kernel_arg(vector))
        return cls(board, variant, vector, state)

    # ---- state ----

    @property
    def config_key(self) -> ConfigKey:
        """Board type and number of players."""
        return ConfigKey(self.board.board_type, self.variant.players)

    @property
    def player(self) -> int:
        """Seat to move."""
        return self._position.fields[at.PLAYER]

    @property
    def phase(self) -> str:
        """Name of the phase, such as "ring_placement"."""
        return state_vector.PHASE_NAMES[self._position.fields[at.PHASE]]

    @property
    def over(self) -> bool:
        """True when the game has ended."""
        return self._position.fields[at.REASON] != 0

    @property
    def turn(self) -> int:
        """Number of the turn, from 1."""
        return self._position.fields[at.TURN]

    @property
    def agent_of_seat(self) -> list[int]:
        """The agent in each seat, seat 1 first; swap_sides exchanges them."""
        return seat_values(self._position.state, at.AGENT)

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
        return [action_id for _, ids in self._record for action_id in ids] + list(self._pending_ids)

    @property
    def row(self) -> StateVector:
        """A copy of the state vector (rules/array_layout.py)."""
        return self._position.state.copy()

    def state(self) -> dict[str, Any]:
        """The state in the JSON format of game records."""
        return state_vector.state_to_json(self.board, self._position.state)

    def hash(self) -> int:
        """62-bit hash of the state, stable across versions and machines."""
        return int(single_game.hash_state(self._position.g, self._position.s))

    @property
    def outcome(self) -> GameOutcome | None:
        """The result, None while the game is active."""
        if not self.over:
            return None
        state = self._position.state
        single_game.ranking(self._position.s, self._position.w)
        ranks = list(self._position.w[: self.variant.players])
        is_stalemate = state[at.REASON] >= at.STALEMATE_TERRITORY
        hands = seat_values(state, at.HAND) if is_stalemate else [0] * self.variant.players
        winner = int(state[at.WINNER])
        return GameOutcome(
            reason=state_vector.END_REASONS[state[at.REASON]],
            winner=winner,
            winner_agent=int(state[at.AGENT + winner]),
            ranks=[int(rank) for rank in ranks],
            agents=self.agent_of_seat,
            territory=seat_values(state, at.TERRITORY),
            eliminated=[rings + hand for rings, hand in zip(seat_values(state, at.ELIMINATED), hands, strict=True)],
            markers=seat_values(state, at.MARKERS),
            out_turns=[None if turn == at.NONE else turn for turn in seat_values(state, at.OUT_TURN)],
        )

    # ---- legal moves ----

    def legal_decisions(self) -> list[int]:
        """Ids of the legal decisions, ascending; empty when the game is over."""
        return self._position.legal_decisions()

    def legal(self) -> dict[str, Ids]:
        """Return the ids of every legal ply by its text. An unfinished ply limits them to its completions."""
        if not self._pending_ids:
            return index_legal_plies(self._position)
        ply_start = self._position_before_ply()
        pending = self._pending_ids
        return {
            format_ply(ply_start, ids): ids for ids in iter_legal_plies(ply_start) if ids[: len(pending)] == pending
        }

    def legal_plies(self) -> list[str]:
        """Texts of the legal plies, sorted by code point."""
        return sorted(self.legal())

    # ---- play ----

    def play(self, ply: str) -> None:
        """Play a ply in text notation; case, spacing and similar details do not matter (typed_plies.py).

        RulesError names the broken rule and similar legal plies.
        """
        for action_id in self.ids_of(ply):
            self.decide_legal(action_id)

    def ids_of(self, ply: str) -> Ids:
        """Return the decisions that play a ply, or complete an unfinished one. Raises RulesError as `play` does."""
        text = str(ply)
        if (ids := self._parse_simple_ply(text)) is not None:
            return ids
        text = normalise_ply(text)
        if (ids := self._parse_simple_ply(text)) is not None:
            return ids

        legal = self.legal()
        ids = legal.get(text)
        if ids is None:
            raise RulesError(explain_illegal_ply(self._position_before_ply(), legal, text))
        return ids[len(self._pending_ids) :]

    def decide(self, action_id: int) -> None:
        """Play one decision by its id. Raises RulesError if it is not legal."""
        number = self.board.actions.validate_id(action_id)
        legal = self._position.legal_decisions()
        if number not in legal:
            kind = self.board.actions.kind(number)
            reason = f"there are {len(legal)}: {_format_first_ids(legal)}" if legal else "the game is over"
            raise RulesError(f"decision {number} ({kind}) is not legal in {self.phase}; {reason}")
        self.decide_legal(number)

    def advance(self) -> list[int]:
        """Play forced decisions up to the next real choice or the end; return their ids."""
        played_ids = []
        while len(legal := self._position.legal_decisions()) == 1:
            self.decide_legal(legal[0])
            played_ids.append(legal[0])
        return played_ids

    def undo(self) -> None:
        """Take back the unfinished ply or, if there is none, the last complete one."""
        if self._pending_ids:
            self._position = self._position.before_unfinished_ply()
            self._pending_ids = ()
            return
        if not self._record:
            raise RulesError("there is nothing to undo: this is the start of the game")

        # Rebuild the position by replaying all remaining plies.
        self._record.pop()
        self._position = Position(self.board, self._initial_state.copy())
        for _, ids in self._record:
            for action_id in ids:
                self._position.apply(action_id)

    def decide_legal(self, action_id: int) -> None:
        """Play a decision without checking it; it must be legal, such as one of `legal_decisions()`."""
        ply_ids = (*self._pending_ids, action_id)
        if self._position.leaves_ply_unfinished(action_id):
            self._pending_ids = ply_ids
        else:
            self._record.append((format_ply(self._position_before_ply(), ply_ids), ply_ids))
            self._pending_ids = ()
        self._position.apply(action_id)

    def _parse_simple_ply(self, text: str) -> Ids | None:
        """Return the decision of a legal placement, move, capture or skip, and None for any other text.

        This is a fast path that avoids formatting all legal plies.
        """
        if self._pending_ids or len(text) > SHORT_PLY_CHARS:
            return None
        action_id = parse_simple_action_id(self.board, text)
        position = self._position
        if (
            action_id is None
            or action_id not in position.legal_decisions()
            or position.leaves_ply_unfinished(action_id)
        ):
            return None
        return (action_id,) if format_ply(position, (action_id,)) == text else None

    def _position_before_ply(self) -> Position:
        return self._position.before_unfinished_ply() if self._pending_ids else self._position

    # ---- display ----

    def view(self) -> GameView:
        """Return a snapshot of everything needed to draw the position."""
        return GameView(
            board=self.board,
            variant=self.variant,
            config_key=self.config_key,
            row=self.row,
            player=self.player,
            phase=self.phase,
            turn=self.turn,
            agent_of_seat=self.agent_of_seat,
            record=self.record,
            legal_decisions=self.legal_decisions(),
            outcome=self.outcome,
        )

    def text(self) -> str:
        """The board and the hands as plain text."""
        return render_text_board(self.view())

    def svg(self, *, targets: bool = True) -> str:
        """Draw the position and the last ply as SVG. With `targets`, the legal targets are marked too."""
        return render_svg(self.view(), targets=targets)


def _format_first_ids(ids: list[int]) -> str:
    return ", ".join(map(str, ids[:SHOWN_IDS_MAX])) + (", ..." if len(ids) > SHOWN_IDS_MAX else "")
