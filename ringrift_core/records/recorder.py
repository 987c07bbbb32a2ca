"""GameRecorder: records one of a job's concurrent games at a time, together with its search results.

The game in progress is written to a live file, at most once a second, and less often if writing is slow. A finished
game is saved among the recorded games, of which the oldest are deleted.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from time import monotonic

from ringrift_core.errors import StorageError
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.records import recorded_game
from ringrift_core.records.seat_info import GameKind, SeatInfo
from ringrift_core.search.batched_search import RootSummary

WRITE_INTERVAL_S = 1.0  # shortest interval between writes of the live game
TIME_SHARE_MAX = 0.002  # share of the job's time that these writes may take


class GameRecorder:
    """Records one game at a time. A disk error loses only the recording."""

    def __init__(
        self, folder: Path, bytes_max: int, game: str, kind: GameKind, clock: Callable[[], float] = monotonic
    ) -> None:
        """Record into `folder`, where all games of this kind may take up to `bytes_max`."""
        self._folder = folder
        self._bytes_max = bytes_max
        self._game = game
        self._kind = kind
        self._clock = clock
        self._due = 0.0  # the earliest time for the next write of the live file
        self._id = ""  # the current game's id; "" before the first
        self.players: Sequence[SeatInfo] = ()  # set this before calling `begin`, which takes indices into it
        self._agents: list[dict[str, object]] = []
        self._choices: Sequence[int] = ()
        self._searches: dict[int, dict[str, object]] = {}
        self._live_path: Path | None = None  # the live file that exists now

    def begin(self, players: Sequence[int], choices: Sequence[int]) -> None:
        """Start recording another game.

        `players` holds each agent's index in `self.players`. The caller appends every unforced decision to `choices`.
        """
        self._id = recorded_game.new_game_id()
        self._agents = [self.players[number].model_dump() for number in players]
        self._choices = choices
        self._searches = {}

    def record_search(self, root: RootSummary) -> None:
        """Record what the search found before the next choice."""
        self._searches[len(self._choices)] = {"values": root.values, "top": root.top}
        now = self._clock()
        if now >= self._due:
            self._write_live_file(None)
            write_s = self._clock() - now
            self._due = self._clock() + max(WRITE_INTERVAL_S, write_s / TIME_SHARE_MAX)

    def finish_game(self, *, winner: int, reason: str, plies: int) -> None:
        """Save the game, which has ended; `winner` is an agent."""
        end = {"winner": winner, "reason": reason, "plies": plies}
        self._write_live_file(end)
        path = recorded_game.game_file_path(self._folder, self._kind, self._game, self._id)
        with suppress(StorageError):
            recorded_game.write_game(path, self._to_dict(end))
            recorded_game.prune_oldest_games(path.parent, self._bytes_max)

    def close(self) -> None:
        """Remove the file of the game in progress, because the job is ending."""
        if self._live_path is not None:
            with suppress(OSError):
                self._live_path.unlink(missing_ok=True)
            self._live_path = None

    def _write_live_file(self, end: dict[str, object] | None) -> None:
        path = recorded_game.game_file_path(self._folder, recorded_game.LIVE, self._game, self._id)
        with suppress(StorageError):
            recorded_game.write_game(path, self._to_dict(end))
        if self._live_path != path:
            self.close()
            self._live_path = path

    def _to_dict(self, end: dict[str, object] | None) -> dict[str, object]:
        return {
            "form": recorded_game.GAME_FORMAT,
            "config_key": self._game,
            "rules_digest": RULES_DIGEST,
            "kind": self._kind,
            "agents": self._agents,
            "choices": list(self._choices),
            "findings": self._searches,
            "end": end,
        }
