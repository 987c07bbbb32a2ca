"""`python -m ringrift_core.play SETTINGS`: replays recorded games and plays with people, for a node.

Each line on standard input is a request: a JSON object with `do` and the arguments. Each response is a line with an
HTTP status and a number of bytes, followed by as many bytes of JSON; responses come in the order of the requests. The
process exits when its standard input closes.
"""

import json
import logging
import os
import sys
import threading
import traceback
from collections.abc import Mapping
from pathlib import Path
from typing import Any, BinaryIO

import numba
import numpy as np
from pydantic import BaseModel

from ringrift_core.config.environment import disable_openmp_spinning
from ringrift_core.errors import RingriftError, RulesError
from ringrift_core.kernel_cache import KernelSet, can_cache, compile_progress, ensure_compiled, is_compiled
from ringrift_core.play import schemas as api
from ringrift_core.play.analysis_queue import AnalysisQueue, MissingAnalysisError
from ringrift_core.play.deciding_positions import find_decisive_positions, find_gauntlet_match
from ringrift_core.play.engine import PlayEngine
from ringrift_core.play.game_archive import GameArchive, GameFolders, MissingGameError
from ringrift_core.play.game_filter import GamesQuery
from ringrift_core.play.lesson_attempt import replay_lesson_attempt
from ringrift_core.play.lessons import find_lesson
from ringrift_core.play.play_sessions import GameStateError, MissingSessionError, PlaySessions, SessionPlayer
from ringrift_core.records.seat_info import SeatInfo
from ringrift_core.system.wall_clock import wall_clock

NICE = 10  # the same priority as jobs
HTTP_STATUS_BY_ERROR: Mapping[type[RingriftError], int] = {
    MissingSessionError: 404,
    MissingAnalysisError: 404,
    GameStateError: 409,
    RulesError: 400,
}  # all others: 503
# The kernels that a request needs. Requests that are not listed need all of them.
KERNELS_BY_REQUEST = {"games": None, "sessions": None, **dict.fromkeys(("live", "game", "lesson"), KernelSet.REPLAY)}

logger = logging.getLogger(__name__)


class PlayRequestHandler:
    """Handles requests: each method `do_...` handles one kind."""

    def __init__(self, settings: Mapping[str, Any]) -> None:
        paths = (Path(settings[name]) for name in ("games", "results", "shards", "fetched"))
        folders = GameFolders(settings["node"], *paths)
        self._folders = folders
        self._archive = GameArchive(folders, wall_clock)
        engine = PlayEngine(np.random.default_rng())
        self.sessions = PlaySessions(folders.node, folders.games, settings["bytes_max"], engine, wall_clock)
        self.analyses = AnalysisQueue(PlayEngine(np.random.default_rng()))
        self.missing_kernels: set[KernelSet] = set()  # not compiled yet

    def dispatch_request(self, request: dict[str, Any]) -> tuple[int, bytes]:
        """Handle a request, and return the response's HTTP status and JSON body."""
        action = request.pop("do")
        kernel_set = KERNELS_BY_REQUEST.get(action, KernelSet.ALL)
        if kernel_set is not None and kernel_set in self.missing_kernels:
            ready, count = compile_progress(kernel_set)
            return 503, encode_error(
                f"preparing the game engine, only once on each machine ({ready} of {count} parts are ready); "
                "try again in a minute"
            )

        try:
            response: BaseModel = getattr(self, f"do_{action}")(**request)
        except MissingGameError as missing:
            return 404, encode_error(str(missing), stem=missing.stem, node=missing.node)
        except RingriftError as error:
            status = next((code for kind, code in HTTP_STATUS_BY_ERROR.items() if isinstance(error, kind)), 503)
            return status, encode_error(str(error))
        except Exception:
            logger.exception("%s failed", action)
            return 500, encode_error("internal error: see logs/play.log")
        return 200, response.model_dump_json(by_alias=True).encode()

    def compile_kernels(self) -> None:
        """Compile the kernels, or wait until another process has."""
        for part in (KernelSet.REPLAY, KernelSet.ALL):
            ensure_compiled(part, lambda line: print(line, file=sys.stderr, flush=True))  # noqa: T201
            self.missing_kernels.discard(part)

    # ---- recorded games ----

    def do_games(self, after: list[Any] | None, **fields: Any) -> api.GamesResponse:  # noqa: ANN401 - of GamesQuery
        """A page of games."""
        return self._archive.list_games(GamesQuery(after=None if after is None else (after[0], after[1]), **fields))

    def do_live(self) -> api.LiveGamesResponse:
        """The games that jobs play now."""
        return api.LiveGamesResponse(games=self._archive.list_live_games())

    def do_game(self, game: str, first: int) -> api.GameRecording:
        """One game, with its plies from `first` on."""
        return self._archive.get_recording(game, first)

    def do_against(self, new: str, old: str) -> BaseModel:
        """Positions that decided the match of two nets, named by the first digits of their digests."""
        path = find_gauntlet_match(self._folders.results, new, old)
        if path is None:
            raise MissingGameError(f"a gauntlet of {new[:16]} against {old[:16]}")
        if not path.exists():
            raise MissingGameError(f"the match {path.stem}", stem=path.stem)
        return find_decisive_positions(path)

    # ---- games in play ----

    def do_begin(self, game: str, agents: list[dict[str, Any]], plies: list[str], hints_by: str) -> BaseModel:
        """Start a play session."""
        participants = [SessionPlayer(agent["who"], SeatInfo.model_validate(agent["row"])) for agent in agents]
        return self.sessions.start_game(game, participants, plies, hints_by)

    def do_sessions(self) -> BaseModel:
        """List the games in progress."""
        return api.LiveGamesResponse(games=self.sessions.list_games())

    def do_state(self, table: str, first: int) -> BaseModel:
        """Return the state of a session, with its plies from `first` on."""
        return self.sessions.state(table, first)

    def do_ply(self, table: str, text: str, changes: int | None = None) -> BaseModel:
        """Play a ply."""
        return self.sessions.play(table, text, changes)

    def do_undo(self, table: str, changes: int | None = None) -> BaseModel:
        """Take back a choice."""
        return self.sessions.undo_last_choice(table, changes)

    def do_takeback(self, table: str, changes: int | None = None) -> BaseModel:
        """Take back a turn."""
        return self.sessions.undo_last_turn(table, changes)

    def do_resign(self, table: str, changes: int | None = None) -> BaseModel:
        """Give up a game."""
        return self.sessions.resign(table, changes)

    def do_hint(self, table: str, changes: int | None = None) -> BaseModel:
        """Search the present position."""
        return self.sessions.hint(table, changes)

    def do_save(self, table: str) -> BaseModel:
        """Return the record of a finished game."""
        return self.sessions.save_finished_game(table)

    def do_end(self, table: str) -> BaseModel:
        """End a game."""
        return api.PlayEndResponse(ended=self.sessions.discard_session(table))

    # ---- learning ----

    def do_lesson(self, lesson: str, plies: list[str]) -> BaseModel:
        """Return the state of a lesson after the learner's plies."""
        return replay_lesson_attempt(find_lesson(lesson), plies)

    def do_study(self, kind: str, game: str, key: str = "", plies: list[str] | None = None) -> BaseModel:
        """Poll the review or the puzzle search of a finished game. If `plies` is given, start it first."""
        if plies is not None:
            self.analyses.enqueue(kind, game, key, plies)
        return self.analyses.poll(kind, game)


def encode_error(message: str, **more: str) -> bytes:
    """The JSON of an error."""
    return json.dumps({"message": message, **more}).encode()


def serve_requests(handler: PlayRequestHandler, requests: BinaryIO, responses: BinaryIO) -> None:
    """Handle requests until the input ends."""
    for line in requests:
        status, content = handler.dispatch_request(json.loads(line))
        responses.write(b"%d %d\n%s" % (status, len(content), content))
        responses.flush()


def exit_on_thread_error(failure: threading.ExceptHookArgs) -> None:
    """Exit the process when a background thread fails, since its queued work would never be done."""
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def main() -> None:
    """Serve the node's requests on the standard streams."""
    os.nice(NICE)
    disable_openmp_spinning()
    numba.set_num_threads(1)

    # Reserve standard output for responses, and redirect everything else that is printed to standard error.
    responses = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)

    threading.excepthook = exit_on_thread_error
    handler = PlayRequestHandler(json.loads(sys.argv[1]))
    if can_cache() and not is_compiled(KernelSet.ALL):
        handler.missing_kernels = {part for part in KernelSet if not is_compiled(part)}
        threading.Thread(target=handler.compile_kernels, daemon=True).start()
    threading.Thread(target=handler.sessions.run_computer_players, daemon=True).start()
    threading.Thread(target=handler.analyses.run, daemon=True).start()
    serve_requests(handler, sys.stdin.buffer, responses)
    os._exit(0)  # without waiting for a search


if __name__ == "__main__":
    main()
