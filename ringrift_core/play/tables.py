"""Tables: the games that people are playing.

Requests change and show them in the main thread. One other thread computes the decisions of the computer players, each
from a copy of the position; a decision for a position that has changed meanwhile is dropped.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from queue import SimpleQueue
from threading import Lock
from typing import NamedTuple

from ringrift_core.errors import InvalidArgumentError, RingriftError, StorageError
from ringrift_core.game import Board
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.game.state import StateVector
from ringrift_core.game.words import describe_ply, turn_prompt
from ringrift_core.play.game_file import GAME_FORMAT, new_id, path_of, prune, write_game
from ringrift_core.play.hint import hint_in
from ringrift_core.play.records import (
    RESIGNED,
    GameMetadata,
    GameRow,
    HintResponse,
    LegalPly,
    PlayState,
    PlyKind,
    SeatInfo,
)
from ringrift_core.play.tape import PHASES, GameReplay, cells_in, ending_of, limits_of, shape_of, standing
from ringrift_core.play.thinker import PlayEngine, Snapshot

TABLES_MAX = 32
LEFT_S = 1800.0  # without a request after which a game may be ended for a new one
PERSON = "person"
KINDS: dict[str, PlyKind] = {
    "P": "place",
    "SW": "swap",
    "M": "move",
    "C": "capture",
    "K": "capture",
    **dict.fromkeys(("RL1", "RL2", "RF", "RS"), "slide"),
    **dict.fromkeys(("L", "O1", "O2"), "line"),
    "T": "region",
    **dict.fromkeys(("EL", "ET", "ER", "F"), "pay"),
}  # by letter; all others pass


class BusyError(RingriftError):
    """This cannot be done now, but later."""


class ConflictError(RingriftError):
    """The game does not allow this in its present position."""


class MissingTableError(RingriftError):
    """The game does not exist."""


class Seated(NamedTuple):
    """Who plays for an agent."""

    who: str  # PERSON, a built-in player, or the path of a net
    info: SeatInfo


@dataclass(slots=True)
class Table:
    """A game in play."""

    id: str
    replay: GameReplay
    agents: Sequence[Seated]
    hints_by: str
    at: float  # of the latest request
    chosen: list[int] = field(default_factory=list)  # numbers of the plies that people have chosen
    changes: int = 0  # counts them
    error: str = ""  # why a computer player cannot continue
    saved: GameRow | None = None
    resigned: int | None = None  # the seat that gave up

    @property
    def end(self) -> tuple[int, str] | None:
        """The seat that won, and the reason; after a resignation the others rank by territory, then rings."""
        game = self.replay.game
        if self.resigned is None:
            return None if (outcome := game.outcome) is None else (outcome.winner, outcome.reason)
        counts = {seat: (it.territory, it.eliminated) for seat, it in enumerate(standing(game.row), 1)}
        del counts[self.resigned]
        return max(counts, key=counts.__getitem__), RESIGNED

    @property
    def to_move(self) -> Seated:
        """Who is to move."""
        game = self.replay.game
        return self.agents[game.agent_of_seat[game.player - 1] - 1]

    @property
    def is_for_computer(self) -> bool:
        """Whether a computer player is to move."""
        return self.end is None and self.to_move.who != PERSON

    @property
    def may_undo(self) -> bool:
        """Whether a person's last choice belongs to the current turn."""
        return self.may_take_back and self.replay.plies[self.chosen[-1]].turn == self.replay.game.turn

    @property
    def may_take_back(self) -> bool:
        """Whether a person has made a choice, and the game is not over."""
        return bool(self.chosen) and self.end is None


class Tables:
    """At most TABLES_MAX games; the methods raise the errors above, RulesError and StorageError."""

    def __init__(self, node: str, folder: Path, bytes_max: int, engine: PlayEngine, wall: Callable[[], float]) -> None:
        """`folder` gets the saved games, `bytes_max` is their space; `wall`: unix seconds."""
        self._node = node
        self._folder = folder
        self._bytes_max = bytes_max
        self._engine = engine
        self._wall = wall
        self._tables: dict[str, Table] = {}
        self._lock = Lock()  # protects the tables while the other thread works
        self._waiting: SimpleQueue[Table] = SimpleQueue()  # for a computer player

    # ---- requests ----

    def begin(self, game: str, agents: Sequence[Seated], plies: Sequence[str], hints_by: str) -> PlayState:
        """Begin a game, after the given plies if it continues a recorded one; `agents` by seat in the position then."""
        replay = GameReplay(game)
        if len(agents) != replay.game.variant.players:
            raise InvalidArgumentError(f"{game} has {replay.game.variant.players} seats, not {len(agents)}")
        for text in plies:
            replay.play(text)
        replay.advance()
        seats = replay.game.agent_of_seat  # a swap may be among the plies
        agents = [agents[seats.index(agent)] for agent in sorted(seats)]
        with self._lock:
            self._evict_idle_if_full()
            table = Table(new_id(), replay, agents, hints_by, self._wall())
            self._tables[table.id] = table
            return self._changed(table, 0)

    def state(self, table_id: str, first: int) -> PlayState:
        """The game now, with its plies from `first` on."""
        with self._lock:
            return self._shown(self._table(table_id), first)

    def play(self, table_id: str, text: str) -> PlayState:
        """Play a person's ply, and the forced ones after it."""
        with self._lock:
            table = self._table_of_person(table_id)
            number = len(table.replay.plies)
            table.replay.play(text)
            table.replay.advance()
            table.chosen.append(number)
            return self._changed(table, number)

    def undo(self, table_id: str) -> PlayState:
        """Undo a person's last choice in this turn, and everything that followed."""
        with self._lock:
            table = self._table(table_id)
            if not table.may_undo:
                raise ConflictError("nothing to undo: finished turns cannot be undone")
            number = table.chosen.pop()
            table.replay.cut(number)
            return self._changed(table, number)

    def takeback(self, table_id: str) -> PlayState:
        """Undo all choices of the latest turn in which a person made one, and everything that followed."""
        with self._lock:
            table = self._table(table_id)
            if not table.may_take_back:
                raise ConflictError("there is no turn to take back")
            plies = table.replay.plies
            number = next(it for it in table.chosen if plies[it].turn == plies[table.chosen[-1]].turn)
            del table.chosen[table.chosen.index(number) :]
            table.replay.cut(number)
            return self._changed(table, number)

    def resign(self, table_id: str) -> PlayState:
        """End the game as a loss for the person to move."""
        with self._lock:
            table = self._table_of_person(table_id)
            table.resigned = table.replay.game.player
            return self._changed(table, len(table.replay.plies))

    def hint(self, table_id: str) -> HintResponse:
        """What a search finds in the present position."""
        with self._lock:
            table = self._table_of_person(table_id)
            game = GameReplay(table.replay.game).game
        return hint_in(game, self._engine, table.hints_by)

    def save(self, table_id: str) -> GameRow:
        """Keep a finished game among the recorded ones; once saved, it stays the same one."""
        with self._lock:
            table = self._table(table_id)
            if table.end is None:
                raise ConflictError("only finished games can be saved")
            if table.saved is None:
                name = new_id()
                path = path_of(self._folder, PERSON, str(table.replay.game.config_key), name)
                write_game(path, session_to_game_file(table))
                prune(path.parent, self._bytes_max)
                meta = self._build_metadata(table).model_copy(update={"id": f"{name}~{self._node}"})
                table.saved = GameRow(**dict(meta), plies=len(table.replay.plies))
            return table.saved

    def end(self, table_id: str) -> bool:
        """End a game; whether there was one."""
        with self._lock:
            return self._tables.pop(table_id, None) is not None

    # ---- the other thread ----

    def run(self) -> None:
        """Compute the decisions of computer players for ever, one for each game in turn."""
        while True:
            self._decide(self._waiting.get())

    def _decide(self, table: Table) -> None:
        with self._lock:
            if table.id not in self._tables or not table.is_for_computer:
                return
            player, position, changes = table.to_move, Snapshot.of(table.replay.game), table.changes
        try:
            found = self._engine.choose(position, player.who, player.info.sims, player.info.seconds)
        except (RingriftError, MemoryError) as error:
            table.error = f"{player.info.name} cannot play: {str(error) or 'not enough memory'}"
            return
        with self._lock:
            if table.changes == changes:
                table.replay.decide(found.decision, found.findings)
                table.replay.advance()
                self._queue(table)

    # ---- tables ----

    def _table(self, table_id: str) -> Table:
        table = self._tables.get(table_id)
        if table is None:
            raise MissingTableError("this game no longer exists; start a new one")
        if table.error:
            raise StorageError(table.error)
        table.at = self._wall()
        return table

    def _table_of_person(self, table_id: str) -> Table:
        table = self._table(table_id)
        if table.end is not None:
            raise ConflictError("the game is over")
        if table.is_for_computer:
            raise ConflictError(f"it is {table.to_move.info.name}'s turn")
        return table

    def _evict_idle_if_full(self) -> None:
        """Drop the longest-idle game if there are too many; BusyError if all are active."""
        if len(self._tables) < TABLES_MAX:
            return
        oldest = min(self._tables.values(), key=lambda it: it.at)
        if self._wall() - oldest.at < LEFT_S:
            raise BusyError(f"this node has reached its limit of {TABLES_MAX} games; use another node")
        del self._tables[oldest.id]

    def _changed(self, table: Table, first: int) -> PlayState:
        self._queue(table)
        return self._shown(table, first)

    def _queue(self, table: Table) -> None:
        table.changes += 1
        if table.is_for_computer:
            self._waiting.put(table)

    def _shown(self, table: Table, first: int) -> PlayState:
        game = table.replay.game
        is_thinking = table.is_for_computer
        end = table.end
        legal = [] if end or is_thinking else game.legal_plies()
        state = game.row
        return PlayState(
            **dict(self._build_metadata(table)),
            board=shape_of(game.board),
            limits=limits_of(game),
            ending=ending_of(game, end and end[1]),
            start={},
            plies=tuple(table.replay.plies[first:]),
            to_move=None if end else game.player,
            thinking=is_thinking,
            phase=PHASES[game.phase],
            asks=f"{table.to_move.info.name} is thinking." if is_thinking else turn_prompt(game, legal),
            legal=tuple(legal_ply(game.board, state, text) for text in legal),
            may_undo=table.may_undo,
            may_take_back=table.may_take_back,
            changes=table.changes,
        )

    def _build_metadata(self, table: Table) -> GameMetadata:
        game = table.replay.game
        winner, reason = table.end or (None, None)
        return GameMetadata(
            id=table.id,
            game=str(game.config_key),
            kind="person",
            node=self._node,
            at=self._wall(),
            seats=tuple(table.agents[agent - 1].info for agent in game.agent_of_seat),
            winner=winner,
            reason=reason,
            turns=game.turn,
            searched=any(made.findings for made in table.replay.made),
        )


def session_to_game_file(table: Table) -> dict[str, object]:
    """A finished game as its file has it."""
    assert table.end is not None, "only finished games are saved"
    replay, (winner, reason) = table.replay, table.end
    findings = {number: it.findings.model_dump() for number, it in enumerate(replay.made) if it.findings is not None}
    return {
        "form": GAME_FORMAT,
        "config_key": str(replay.game.config_key),
        "rules_digest": RULES_DIGEST,
        "kind": PERSON,
        "agents": [it.info.model_dump() for it in table.agents],
        "choices": [it.id for it in replay.made],
        "findings": findings,
        "end": {"winner": replay.game.agent_of_seat[winner - 1], "reason": reason, "plies": len(replay.plies)},
    }


def legal_ply(board: Board, state: StateVector, text: str) -> LegalPly:
    """A legal ply with its cells by what they are for."""
    cells = cells_in(board, text)
    kind = KINDS.get(text.partition(" ")[0], "pass")
    fields: dict[str, object] = {"from": None, "over": None, "to": None, "cells": ()}
    match kind:
        case "place":
            fields["to"] = cells[0]
        case "move":
            fields["from"], fields["to"] = cells
        case "capture":
            fields["from"], fields["over"], fields["to"] = cells
        case "slide":
            fields["from"], fields["to"], *fields["cells"] = cells
        case "pay":
            fields["from"] = cells[0]
        case "line" | "region":
            fields["cells"] = cells
    return LegalPly.model_validate({"text": text, "says": describe_ply(board, state, text), "kind": kind, **fields})
