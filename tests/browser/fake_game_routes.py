"""Games for the tests of the dashboard: recorded, running, and played against players that choose at random."""

import threading
import time
from collections.abc import Callable, Mapping
from functools import cache
from pathlib import Path

import numpy as np
from pydantic import BaseModel

from p2p.api.public.play import COURSE
from p2p.transport.server.error_responses import RequestError
from ringrift_core.errors import RingriftError
from ringrift_core.game.notation import Position
from ringrift_core.play.__main__ import HTTP_STATUS_BY_ERROR
from ringrift_core.play.annotated_replay import GameReplay, build_board_shape, game_rule_thresholds
from ringrift_core.play.engine import EngineMove, PositionSnapshot
from ringrift_core.play.game_archive import GameArchive, GameFolders
from ringrift_core.play.lesson_attempt import replay_lesson_attempt
from ringrift_core.play.lessons import find_lesson
from ringrift_core.play.play_sessions import PERSON, PlaySessions, SessionPlayer
from ringrift_core.play.schemas import (
    DecisivePosition,
    DecisivePositionsResponse,
    GameMetadata,
    GameRecording,
    GameRow,
    GamesResponse,
    LiveGamesResponse,
    NetMoveChoice,
    OpponentRow,
    PlayEndResponse,
    PlayersResponse,
    PuzzlesResponse,
    ReviewResponse,
)
from ringrift_core.records.recorded_game import SearchSummary
from ringrift_core.records.seat_info import SeatInfo

GAMES = ("hex8_2p", "square8_3p", "square8_2p", "hex8_4p", "square19_2p", "hexagonal_2p")
PLIES_MAX = 160  # of a recorded game; longer ones are cut there
SEARCHED = 5  # plies that a search claims to have looked at
ROUTES = ("/games", "/play", "/lessons", "/reviews", "/puzzles")  # how the paths that are answered here begin
STUDIES = {"reviews": ReviewResponse, "puzzles": PuzzlesResponse}
RUNNING = "now"  # the id of the game that is played now
PLAYERS = (
    OpponentRow(who="champion", name="v14", version=14, elo=1482.0),
    OpponentRow(who="heuristic", name="heuristic", version=None, elo=1200.0),
    OpponentRow(who="beginner", name="beginner", version=None, elo=775.0, searches=False),
    OpponentRow(who="random", name="random", version=None, elo=None, searches=False),
)
SESSION_ACTIONS: dict[str, Callable[..., BaseModel]] = {
    "undo": PlaySessions.undo_last_choice,
    "takeback": PlaySessions.undo_last_turn,
    "resign": PlaySessions.resign,
    "hint": PlaySessions.hint,
    "save": PlaySessions.save_finished_game,
}


class RandomSearcher:
    """Chooses at random, and claims to have searched."""

    def __init__(self, seed: int = 1) -> None:
        self._rng = np.random.default_rng(seed)

    def choose_move(
        self, position: PositionSnapshot, _who: str, _sims: int | None, _seconds: float | None = None, **_options: bool
    ) -> EngineMove:
        """A legal decision with made-up findings."""
        some = self._rng.permutation(Position(position.board, position.state.copy()).legal_decisions())[:SEARCHED]
        shares = np.sort(self._rng.dirichlet(np.ones(len(some))))[::-1]
        values = self._rng.dirichlet(np.full(position.variant.players, 8.0))
        top = tuple((int(it), float(share), int(96 * share)) for it, share in zip(some, shares, strict=True))
        return EngineMove(int(some[0]), SearchSummary(values=tuple(map(float, values)), top=top))


@cache
def recording(game: str) -> GameRecording:
    """A game to its end, the same in each run."""
    tape, chance = GameReplay(game), RandomSearcher()
    while len(tape.plies) < PLIES_MAX:
        tape.play_forced()
        if tape.game.over:
            break
        found = chance.choose_move(PositionSnapshot.from_game(tape.game), "", None)
        tape.apply_decision(found.decision, found.findings)
    return recorded(tape, f"{game}-recorded")


def recorded(tape: GameReplay, name: str) -> GameRecording:
    """A game up to now as a recorded one."""
    game = str(tape.game.config_key)
    outcome, players = tape.game.outcome, tape.game.variant.players
    seats = [SeatInfo(name=f"v{it}", sha256=f"{it:x}" * 64, version=it, sims=96) for it in range(14, 14 - players, -1)]
    return GameRecording(
        id=name, game=game, kind="gauntlet", node="node-011", at=time.time() - 600, seats=tuple(seats),
        winner=outcome and outcome.winner, reason=outcome and outcome.reason, turns=tape.game.turn, searched=True,
        board=build_board_shape(tape.board), limits=game_rule_thresholds(tape.game), start={}, plies=tuple(tape.plies),
    )  # fmt: skip


class FakeGameRoutes:
    """The routes about games, without a node."""

    def __init__(self, folder: Path) -> None:
        self.running = 60  # plies of the game that is played now
        self.more: dict[str, GameRecording] = {}  # recorded games beside the usual ones
        self.studied: dict[str, BaseModel] = {}  # reviews and puzzles by path; other games have none
        self.queries: list[dict[str, str]] = []  # of the lists of games
        self._archive = GameArchive(
            GameFolders("node-004", folder, folder, folder, folder), time.time
        )  # has the saved games
        self.sessions = PlaySessions("node-004", folder, 1 << 30, RandomSearcher(), time.time)
        threading.Thread(target=self.sessions.run_computer_players, daemon=True).start()

    def answer(
        self, method: str, path: str, query: Mapping[str, str], body: dict, *, is_empty: bool
    ) -> BaseModel | None:
        """The answer of a route; None if it has none."""
        first, *rest = path.strip("/").split("/")
        if first == "models":
            return None if is_empty else decided()
        if first == "games":
            return self._recorded(rest, query, is_empty=is_empty)
        if first == "lessons":
            return replay_lesson_attempt(find_lesson(rest[0]), body["plies"]) if rest else COURSE
        if first in {"reviews", "puzzles"}:
            return self.studied.get(path, STUDIES[first](progress=1))
        try:
            return self._table(method, rest, int(query.get("from", "0")), body)
        except RingriftError as error:
            raise RequestError(str(error), HTTP_STATUS_BY_ERROR.get(type(error), 404)) from None

    def _table(self, method: str, rest: list[str], since: int, body: dict) -> BaseModel:
        tables = self.sessions
        match method, rest:
            case "GET", ["players"]:
                return PlayersResponse(players=PLAYERS, games=GAMES)
            case "GET", []:
                return LiveGamesResponse(games=tables.list_games())
            case "GET", [table]:
                return tables.state(table, since)
            case "POST", ["play"] | []:
                return self._begin(body)
            case "POST", [table, "ply"]:
                return tables.play(table, **body)
            case "POST", [table, action] if action in SESSION_ACTIONS:
                return SESSION_ACTIONS[action](tables, table, **body)
            case "DELETE", [table]:
                return PlayEndResponse(ended=tables.discard_session(table))
        raise RingriftError(f"there is no {method} {rest}")

    def _begin(self, body: dict) -> BaseModel:
        agents = [
            SessionPlayer(PERSON, SeatInfo(name="person"))
            if seat["who"] == PERSON
            else SessionPlayer(seat["who"], SeatInfo(name=seat["who"], sha256="e" * 64, sims=seat.get("sims")))
            for seat in body["seats"]
        ]
        start = body["from"]
        plies = self._recording(start["id"]).plies[: start["ply"]] if start else ()
        return self.sessions.start_game(body["game"], agents, [ply.text for ply in plies], "champion")

    def _recorded(self, rest: list[str], query: Mapping[str, str], *, is_empty: bool) -> BaseModel | None:
        running = recording(GAMES[0]).model_copy(
            update={"id": RUNNING, "winner": None, "reason": None, "kind": "selfplay"}
        )
        match rest:
            case []:
                self.queries.append(dict(query))
                games = [] if is_empty else [game for game in GAMES if query.get("game") in {None, game}]
                return GamesResponse(games=tuple(row_of(recording(game)) for game in games), next=None, configs=games)
            case ["live"]:
                return LiveGamesResponse(games=(row_of(running).model_copy(update={"plies": self.running}),))
            case ["live", _]:
                return running.model_copy(update={"plies": running.plies[int(query.get("from", "0")) : self.running]})
        return self._recording(rest[0])

    def _recording(self, name: str) -> GameRecording | None:
        if "~" in name:
            return self._archive.get_recording(name)
        game = name.removesuffix("-recorded")
        return recording(game) if game in GAMES else self.more.get(name)


def decided() -> DecisivePositionsResponse:
    """Three positions of a game in which another stack could have moved."""
    game = recording(GAMES[0])
    moves = [(number, ply) for number, ply in enumerate(game.plies) if ply.text.startswith("M") and ply.searched]
    return DecisivePositionsResponse(
        positions=tuple(
            DecisivePosition(
                id=game.id,
                ply=number,
                seat=ply.seat,
                new=NetMoveChoice(text=ply.text, cells=(), values=None),
                old=NetMoveChoice(text=ply.searched[-1].text, cells=(), values=None),
                says="The new net completes a line. The old one runs away.",
            )
            for number, ply in moves[10:13]
        )
    )


def row_of(game: GameRecording) -> GameRow:
    """A recording in a list."""
    head = {name: getattr(game, name) for name in GameMetadata.model_fields}
    return GameRow(**head, plies=len(game.plies), surprise=92 if game.game == GAMES[0] else 50)
