"""PlaySessions: the games that people are playing.

Requests change and show them in the main thread. One other thread computes the decisions of the computer players, each
from a copy of the position; a decision for a position that has changed meanwhile is dropped.

Every change is written to the game's file, from which it is loaded again after a restart. A game that ends moves to the
recorded games, under the same id.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from queue import SimpleQueue
from threading import Lock
from typing import NamedTuple

from ringrift_core.errors import InvalidArgumentError, RingriftError, StorageError
from ringrift_core.game import Board
from ringrift_core.game.ply_descriptions import describe_ply, turn_prompt
from ringrift_core.game.state_vector import StateVector
from ringrift_core.play import annotated_replay
from ringrift_core.play import schemas as api
from ringrift_core.play.annotated_replay import GameReplay, seat_scores
from ringrift_core.play.engine import PlayEngine, PositionSnapshot, compute_hint
from ringrift_core.play.session_files import SessionFile, SessionFiles
from ringrift_core.records import recorded_game
from ringrift_core.records.seat_info import SeatInfo

SESSIONS_MAX = 32  # games in memory
IDLE_TIMEOUT_S = 1800.0  # a game without requests for this long may be unloaded to make room for another
PERSON = "person"
PLY_KINDS: dict[str, api.PlyKind] = {
    "P": "place",
    "SW": "swap",
    "M": "move",
    "C": "capture",
    "K": "capture",
    **dict.fromkeys(("RL1", "RL2", "RF", "RS"), "slide"),
    **dict.fromkeys(("L", "O1", "O2"), "line"),
    "T": "region",
    **dict.fromkeys(("EL", "ET", "ER", "F"), "pay"),
}  # keyed by a ply's letter; all other plies have the kind "pass"


class PlayBusyError(RingriftError):
    """The node is too busy for this request, which may succeed later."""


class GameStateError(RingriftError):
    """The game does not allow this in its present position."""


class MissingSessionError(RingriftError):
    """The game does not exist."""


class SessionPlayer(NamedTuple):
    """Who plays for an agent."""

    who: str  # PERSON, a built-in player, or the path of a net
    info: SeatInfo


@dataclass(slots=True)
class PlaySession:
    """A game in play."""

    id: str
    replay: GameReplay
    agents: Sequence[SessionPlayer]
    hints_by: str  # the player whose search gives hints
    last_request_at: float
    chosen: list[int] = field(default_factory=list)  # numbers of the plies that people have chosen
    changes: int = 0  # number of changes to the game so far
    rewinds: int = 0  # how many of them took plies back
    error: str = ""  # what went wrong in the turn of a computer player, until it has been reported
    saved: api.GameRow | None = None
    resigned: int | None = None  # the seat that gave up

    @property
    def result(self) -> tuple[int, str] | None:
        """The winning seat and the reason, or None while the game continues.

        After a resignation, the best other seat wins, by territory and then by eliminated rings.
        """
        game = self.replay.game
        if self.resigned is None:
            outcome = game.outcome
            return None if outcome is None else (outcome.winner, outcome.reason)
        counts = {seat: (score.territory, score.eliminated) for seat, score in enumerate(seat_scores(game.row), 1)}
        del counts[self.resigned]
        return max(counts, key=counts.__getitem__), api.RESIGNED

    @property
    def player_to_move(self) -> SessionPlayer:
        """Who is to move."""
        game = self.replay.game
        return self.agents[game.agent_of_seat[game.player - 1] - 1]

    @property
    def is_computer_turn(self) -> bool:
        """Whether a computer player is to move."""
        return self.result is None and self.player_to_move.who != PERSON

    @property
    def may_undo(self) -> bool:
        """Whether a person's last choice belongs to the current turn."""
        return self.may_take_back and self.replay.plies[self.chosen[-1]].turn == self.replay.game.turn

    @property
    def may_take_back(self) -> bool:
        """Whether a person has made a choice, and the game is not over."""
        return bool(self.chosen) and self.result is None


class PlaySessions:
    """The games of one node. Its methods raise this module's errors, RulesError and StorageError.

    `changes` names the position that a request is meant for; with None, it applies to the present one.
    """

    def __init__(self, node: str, folder: Path, bytes_max: int, engine: PlayEngine, wall: Callable[[], float]) -> None:
        """Keep games in `folder`, the finished ones in up to `bytes_max`. `wall` returns Unix seconds."""
        self._node = node
        self._folder = folder
        self._files = SessionFiles(folder)
        self._bytes_max = bytes_max
        self._engine = engine
        self._wall = wall
        self._sessions: dict[str, PlaySession] = {}
        self._lock = Lock()  # protects the sessions while the other thread works
        self._waiting: SimpleQueue[PlaySession] = SimpleQueue()  # sessions in which a computer player is to move

    # ---- requests ----

    def start_game(
        self, game: str, agents: Sequence[SessionPlayer], plies: Sequence[str], hints_by: str
    ) -> api.PlayState:
        """Start a game at the position after `plies`. `agents` are ordered by their seats in that position."""
        replay = GameReplay(game)
        if len(agents) != replay.game.variant.players:
            raise InvalidArgumentError(f"{game} has {replay.game.variant.players} seats, not {len(agents)}")
        for text in plies:
            replay.play_ply(text)
        replay.continued_at = len(plies)
        replay.play_forced()

        seats = replay.game.agent_of_seat  # a swap may be among the plies
        agents = [agents[seats.index(agent)] for agent in sorted(seats)]
        with self._lock:
            self._evict_if_full()
            session = PlaySession(recorded_game.new_game_id(), replay, agents, hints_by, self._wall())
            self._sessions[session.id] = session
            state = self._commit_and_get_state(session, 0)
            self._files.prune()
            return state

    def list_games(self) -> tuple[api.GameRow, ...]:
        """The games in progress, those with the latest moves first. Seats are listed as they were at the start."""
        rows = (
            api.GameRow(
                id=session_id,
                game=stored.game.config_key,
                kind="person",
                node=self._node,
                at=stored.at,
                seats=stored.game.agents,
                winner=None,
                reason=None,
                turns=stored.turns,
                searched=bool(stored.game.findings),
                plies=stored.plies,
            )
            for session_id, stored in self._files.read_all()
        )
        with self._lock:
            return tuple(sorted(rows, key=api.newest_first_key))

    def state(self, session_id: str, first: int) -> api.PlayState:
        """The game now, with its plies from `first` on."""
        with self._lock:
            return self._build_play_state(self._get_session(session_id), first)

    def play(self, session_id: str, text: str, changes: int | None = None) -> api.PlayState:
        """Play a person's ply, and the forced ones after it."""
        with self._lock:
            session = self._require_human_turn(session_id, changes)
            number = len(session.replay.plies)
            session.replay.play_ply(text)
            session.replay.play_forced()
            session.chosen.append(number)
            return self._commit_and_get_state(session, number)

    def undo_last_choice(self, session_id: str, changes: int | None = None) -> api.PlayState:
        """Undo a person's last choice in this turn, and everything that followed."""
        with self._lock:
            session = self._get_session(session_id, changes)
            if not session.may_undo:
                raise GameStateError("nothing to undo: finished turns cannot be undone")
            return self._rewind(session, session.chosen[-1])

    def undo_last_turn(self, session_id: str, changes: int | None = None) -> api.PlayState:
        """Undo all choices of the latest turn in which a person made one, and everything that followed."""
        with self._lock:
            session = self._get_session(session_id, changes)
            if not session.may_take_back:
                raise GameStateError("there is no turn to take back")
            plies = session.replay.plies
            last_turn = plies[session.chosen[-1]].turn
            return self._rewind(session, next(ply for ply in session.chosen if plies[ply].turn == last_turn))

    def resign(self, session_id: str, changes: int | None = None) -> api.PlayState:
        """End the game as a loss for the person to move."""
        with self._lock:
            session = self._require_human_turn(session_id, changes)
            session.resigned = session.replay.game.player
            return self._commit_and_get_state(session, len(session.replay.plies))

    def hint(self, session_id: str, changes: int | None = None) -> api.HintResponse:
        """Search the present position, and recommend a turn to the person to move."""
        with self._lock:
            session = self._require_human_turn(session_id, changes)
            game = GameReplay(session.replay.game).game
        return compute_hint(game, self._engine, session.hints_by)

    def save_finished_game(self, session_id: str) -> api.GameRow:
        """Return the record of a finished game. If it could not be written when the game ended, try again."""
        with self._lock:
            session = self._get_session(session_id)
            if session.result is None:
                raise GameStateError("only finished games can be saved")
            return session.saved or self._record(session)

    def discard_session(self, session_id: str) -> bool:
        """Remove a session, and return whether it existed."""
        with self._lock:
            existed = self._sessions.pop(session_id, None) is not None or self._files.has(session_id)
            self._files.delete(session_id)
            return existed

    # ---- the thread of the computer players ----

    def run_computer_players(self) -> None:
        """Compute the decisions of computer players forever, one for each game in turn."""
        while True:
            self._play_computer_move(self._waiting.get())

    def _play_computer_move(self, session: PlaySession) -> None:
        with self._lock:
            if self._sessions.get(session.id) is not session or not session.is_computer_turn:
                return
            player = session.player_to_move
            changes = session.changes
            position = PositionSnapshot.from_game(session.replay.game)

        # Search without the lock, so that requests are answered meanwhile.
        try:
            move = self._engine.choose_move(position, player.who, player.info.sims, player.info.seconds, varies=True)
        except (RingriftError, MemoryError) as error:
            session.error = f"{player.info.name} cannot play: {str(error) or 'not enough memory'}"
            return
        with self._lock:
            if session.changes != changes or self._sessions.get(session.id) is not session:
                return  # the game has changed or was discarded during the search
            session.replay.apply_decision(move.decision, move.findings)
            session.replay.play_forced()
            try:
                self._commit_change(session)
            except StorageError as error:
                session.error = str(error)

    # ---- sessions ----

    def _get_session(self, session_id: str, changes: int | None = None) -> PlaySession:
        session = self._sessions.get(session_id) or self._load(session_id)
        session.last_request_at = self._wall()
        if error := session.error:
            session.error = ""
            self._waiting.put(session)  # the cause may have passed, so the computer player tries again
            raise StorageError(error)
        if changes not in {None, session.changes}:
            raise GameStateError("the game has changed in the meantime, so nothing was done")
        return session

    def _require_human_turn(self, session_id: str, changes: int | None) -> PlaySession:
        session = self._get_session(session_id, changes)
        if session.result is not None:
            raise GameStateError("the game is over")
        if session.is_computer_turn:
            raise GameStateError(f"it is {session.player_to_move.info.name}'s turn")
        return session

    def _load(self, session_id: str) -> PlaySession:
        stored = self._files.read(session_id)
        if stored is None:
            raise MissingSessionError("this game has ended or was discarded; start a new one")
        self._evict_if_full()
        session = restore_session(session_id, stored, self._wall())
        self._sessions[session_id] = session
        self._waiting.put(session)
        return session

    def _evict_if_full(self) -> None:
        """Unload a finished or idle game if there are too many; PlayBusyError if all are being played."""
        if len(self._sessions) < SESSIONS_MAX:
            return
        oldest = min(self._sessions.values(), key=lambda session: (session.saved is None, session.last_request_at))
        if oldest.saved is None and self._wall() - oldest.last_request_at < IDLE_TIMEOUT_S:
            raise PlayBusyError(f"this node has reached its limit of {SESSIONS_MAX} games at a time; use another node")
        del self._sessions[oldest.id]

    def _rewind(self, session: PlaySession, number: int) -> api.PlayState:
        """Take back a person's ply, and all later ones."""
        del session.chosen[session.chosen.index(number) :]
        session.replay.rewind_to_ply(number)
        session.rewinds += 1
        return self._commit_and_get_state(session, number)

    def _commit_and_get_state(self, session: PlaySession, first: int) -> api.PlayState:
        self._commit_change(session)
        return self._build_play_state(session, first)

    def _commit_change(self, session: PlaySession) -> None:
        """Count a change, which invalidates any running search, queue a computer player's move, and store the game."""
        session.changes += 1
        if session.is_computer_turn:
            self._waiting.put(session)
        if session.result is None:
            self._files.write(session.id, session_to_file(session, self._wall()))
        else:
            self._record(session)

    def _record(self, session: PlaySession) -> api.GameRow:
        """Move a finished game to the recorded ones."""
        path = recorded_game.game_file_path(self._folder, PERSON, str(session.replay.game.config_key), session.id)
        recorded_game.write_game(path, session_to_game_file(session).model_dump())
        recorded_game.prune_oldest_games(path.parent, self._bytes_max)
        self._files.delete(session.id)
        meta = self._build_metadata(session).model_copy(update={"id": f"{session.id}~{self._node}"})
        session.saved = api.GameRow(**dict(meta), plies=len(session.replay.plies))
        return session.saved

    def _build_play_state(self, session: PlaySession, first: int) -> api.PlayState:
        game = session.replay.game
        is_thinking = session.is_computer_turn
        result = session.result
        legal = [] if result or is_thinking else game.legal_plies()
        state = game.row
        return api.PlayState(
            **dict(self._build_metadata(session)),
            board=annotated_replay.build_board_shape(game.board),
            limits=annotated_replay.game_rule_thresholds(game),
            ending=annotated_replay.describe_ending(game, result and result[1]),
            start={},
            continued_at=session.replay.continued_at,
            plies=tuple(session.replay.plies[first:]),
            to_move=None if result else game.player,
            thinking=is_thinking,
            phase=annotated_replay.PHASES[game.phase],
            asks=f"{session.player_to_move.info.name} is thinking." if is_thinking else turn_prompt(game, legal),
            legal=tuple(build_legal_ply(game.board, state, text) for text in legal),
            may_undo=session.may_undo,
            may_take_back=session.may_take_back,
            changes=session.changes,
            rewinds=session.rewinds,
        )

    def _build_metadata(self, session: PlaySession) -> api.GameMetadata:
        game = session.replay.game
        winner, reason = session.result or (None, None)
        return api.GameMetadata(
            id=session.id,
            game=str(game.config_key),
            kind="person",
            node=self._node,
            at=self._wall(),
            seats=tuple(session.agents[agent - 1].info for agent in game.agent_of_seat),
            winner=winner,
            reason=reason,
            turns=game.turn,
            searched=any(choice.findings for choice in session.replay.choices),
        )


def session_to_game_file(session: PlaySession) -> recorded_game.GameFile:
    """Return the players and moves of a session, and its result if it has one."""
    replay = session.replay
    end = None
    if session.result is not None:
        winner, reason = session.result
        winning_agent = replay.game.agent_of_seat[winner - 1]
        end = recorded_game.GameEnd(winner=winning_agent, reason=reason, plies=len(replay.plies))
    return recorded_game.GameFile(
        form=recorded_game.CONTINUED_GAME_FORMAT if replay.continued_at else recorded_game.GAME_FORMAT,
        config_key=str(replay.game.config_key),
        kind="person",
        agents=tuple(agent.info for agent in session.agents),
        choices=tuple(choice.id for choice in replay.choices),
        findings={number: choice.findings for number, choice in enumerate(replay.choices) if choice.findings},
        end=end,
        continued_at=replay.continued_at,
    )


def session_to_file(session: PlaySession, now: float) -> SessionFile:
    """Return what is stored of a game in progress."""
    return SessionFile(
        game=session_to_game_file(session),
        who=tuple(agent.who for agent in session.agents),
        hints_by=session.hints_by,
        chosen=tuple(session.chosen),
        changes=session.changes,
        rewinds=session.rewinds,
        at=now,
        turns=session.replay.game.turn,
        plies=len(session.replay.plies),
    )


def restore_session(session_id: str, stored: SessionFile, now: float) -> PlaySession:
    """Replay a stored game in progress."""
    game = stored.game
    replay = GameReplay(game.config_key)
    replay.continued_at = game.continued_at
    replay.replay_decisions(game.choices, game.findings, complete=False)
    return PlaySession(
        id=session_id,
        replay=replay,
        agents=[SessionPlayer(who, info) for who, info in zip(stored.who, game.agents, strict=True)],
        hints_by=stored.hints_by,
        last_request_at=now,
        chosen=list(stored.chosen),
        changes=stored.changes,
        rewinds=stored.rewinds,
    )


def build_legal_ply(board: Board, state: StateVector, text: str) -> api.LegalPly:
    """Describe a legal ply, with the role of each cell that it names."""
    cells = annotated_replay.parse_ply_cells(board, text)
    kind = PLY_KINDS.get(text.partition(" ")[0], "pass")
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
    says = describe_ply(board, state, text)
    return api.LegalPly.model_validate({"text": text, "says": says, "kind": kind, **fields})
