"""Plays a gauntlet's matchup in chunks, here or on other nodes, and checks the parts that those deliver.

While a helper (another node) plays a chunk, this process plays others that are missing. If the next chunk in order is
still missing after twice the time that this process needs for one, it plays that chunk itself. Each such timeout halves
the following waits, until a helper delivers. So the test sees the same chunks in the same order as without help, and
helpers that are slow, vanish or lie cost some time but never change a verdict.

A helper delivers a part: a stored match with the purpose "part". It is accepted if its agents, book and seed are the
matchup's, its openings and rotations are the chunk's, and every game replays to its recorded end.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from time import monotonic, sleep
from typing import Protocol

from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gate.offer_file import read_delegated_chunks
from ringrift_core.evaluation.gate.verification import check_match
from ringrift_core.evaluation.matches.match_file import StoredMatch, read_match
from ringrift_core.evaluation.matches.runner import MatchGameRecord
from ringrift_core.evaluation.matches.series import MatchSeries, is_complete_chunk

PART_PURPOSE = "part"  # the `purpose` of a match that is a part
ChunkRange = tuple[int, int]  # number of the first block, and of the one after the last
# The most missing chunks offered to helpers: twice the largest number of helpers (evaluation.split_max).
AHEAD_MAX = 16
# A helper is overdue after this many times the local playing time, counted from when it was first seen on the chunk.
TIMEOUT_FACTOR = 2.0
GRACE = 0.5  # minimum wait once the chunk is needed, as a multiple of the local playing time
UNMEASURED_S = 30.0  # assumed local playing time for a chunk, until this process has timed one
PAUSE_S = 0.2  # interval between checks for finished parts


class RemoteChunkSource(Protocol):
    """Gives access to the chunks that other processes play."""

    def delegated_chunks(self, matchup: int) -> Mapping[ChunkRange, Path | None]:
        """The chunks of a matchup that others play or have played, each with its path once it is finished."""

    def load_games(self, path: Path, series: MatchSeries, chunk: ChunkRange) -> Sequence[MatchGameRecord]:
        """Return the games of a finished chunk. The result is empty if they fail the checks."""


class NullChunkSource:
    """The chunk source of a gauntlet without helpers."""

    def delegated_chunks(self, _matchup: int) -> Mapping[ChunkRange, Path | None]:
        """Return no chunks."""
        return {}

    def load_games(self, _path: Path, _series: MatchSeries, _chunk: ChunkRange) -> Sequence[MatchGameRecord]:
        """Return no games."""
        return ()


NO_PART_SOURCE = NullChunkSource()


class FileChunkSource:
    """The parts that an offer file lists (offer_file.py); a damaged file counts as empty."""

    def __init__(self, path: Path, refused: Callable[[str, str], None]) -> None:
        """`refused` is called with the file name and the reason, once for each file that fails the checks."""
        self._path = path
        self._on_rejected = refused
        self._rejected: set[Path] = set()

    def delegated_chunks(self, matchup: int) -> Mapping[ChunkRange, Path | None]:
        """Read the offer file again and return its chunks of a matchup, without rejected ones."""
        try:
            parts = read_delegated_chunks(self._path).parts
        except StorageError as error:
            self._reject_file(self._path, str(error))
            return {}
        paths = {
            (part.first, part.last): None if part.file is None else Path(part.file)
            for part in parts
            if part.row == matchup
        }
        return {chunk: path for chunk, path in paths.items() if path not in self._rejected}

    def load_games(self, path: Path, series: MatchSeries, chunk: ChunkRange) -> Sequence[MatchGameRecord]:
        """Check and replay the games of a part; if they fail, report that and return none."""
        try:
            return verify_helper_chunk(read_match(path), series, chunk)
        except StorageError as error:
            self._reject_file(path, str(error))
            return ()

    def _reject_file(self, path: Path, reason: str) -> None:
        if path not in self._rejected:
            self._rejected.add(path)
            self._on_rejected(path.name, reason)


@dataclass(frozen=True, slots=True)
class ChunkStarted:
    """A chunk that this process begins to play, and other missing chunks that helpers may play."""

    matchup: int
    chunk: ChunkRange
    ahead: tuple[ChunkRange, ...]  # up to AHEAD_MAX other missing chunks, in order


@dataclass(frozen=True, slots=True)
class HelperHooks:
    """The parts that helpers play, and functions that report what this process plays and uses."""

    parts: RemoteChunkSource = NO_PART_SOURCE
    on_chunk_started: Callable[[ChunkStarted], None] = lambda _: None  # called before this process plays a chunk
    on_part_used: Callable[[], None] = lambda: None  # called after a helper's part was used for a chunk
    clock: Callable[[], float] = monotonic
    sleep: Callable[[float], None] = sleep


NO_HELPERS = HelperHooks()


class AdaptiveHelperTimeout:
    """Measures how fast this process plays and adapts the waits for helpers; shared by all matchups of a gauntlet."""

    def __init__(self) -> None:
        # Scales the waits for helpers. Each timeout halves it, and each part that arrives resets it to 1.
        self.wait_factor = 1.0
        self._block_s: float | None = None

    def record_local_duration(self, blocks: int, took_s: float) -> None:
        """Record how long this process took to play `blocks` blocks."""
        self._block_s = took_s / blocks

    def estimate_local_s(self, blocks: int) -> float:
        """Estimated time that this process needs for `blocks` blocks."""
        return UNMEASURED_S if self._block_s is None else self._block_s * blocks


def choose_next_chunk(missing: Sequence[int], claimed: Collection[int], *, overdue: bool) -> int | None:
    """Choose the missing chunk that this process plays next, or return None to wait for helpers.

    `missing` is in order. Helpers are playing the `claimed` chunks, and `overdue` says that their time for the first
    missing chunk is up.
    """
    if overdue or missing[0] not in claimed:
        return missing[0]
    return next((number for number in missing if number not in claimed), None)


class MatchupRunner:
    """Plays one matchup; iterate over it to get the games chunk by chunk, and stop after any chunk."""

    def __init__(
        self,
        matchup: int,
        series: MatchSeries,
        chunks: Sequence[ChunkRange],
        helpers: HelperHooks,
        timeout: AdaptiveHelperTimeout,
    ) -> None:
        self._matchup = matchup
        self._series = series
        self._chunks = chunks
        self._helpers = helpers
        self._timeout = timeout
        self._known: dict[int, list[MatchGameRecord]] = {}  # the games of each finished chunk
        for number, chunk in enumerate(chunks):
            if games := series.stored_games(*chunk):
                self._known[number] = list(games)
        self._claimed_at: dict[int, float] = {}  # when a helper was first seen playing a chunk

    def __iter__(self) -> Iterator[list[MatchGameRecord]]:
        for number in range(len(self._chunks)):
            yield self._get_or_play_chunk(number)

    def _get_or_play_chunk(self, number: int) -> list[MatchGameRecord]:
        """Return the games of a chunk, waiting for a helper or playing it here. Earlier chunks must be finished."""
        needed_at = self._helpers.clock()
        while number not in self._known:
            claimed = self._collect_helper_chunks()
            if number in self._known:
                break

            # While a helper plays the needed chunk, use the time for a later one.
            missing = [index for index in range(number, len(self._chunks)) if index not in self._known]
            next_chunk = choose_next_chunk(missing, claimed, overdue=self._is_helper_overdue(number, needed_at))
            if next_chunk is None:
                self._series.watch.beat()
                self._helpers.sleep(PAUSE_S)
                continue
            if next_chunk in claimed:  # its helper is overdue
                self._timeout.wait_factor /= 2
            self._play_chunk(next_chunk, missing)
        return self._known[number]

    def _is_helper_overdue(self, number: int, needed_at: float) -> bool:
        first, last = self._chunks[number]
        now = self._helpers.clock()
        local_s = self._timeout.estimate_local_s(last - first) * self._timeout.wait_factor
        helper_s = now - self._claimed_at.get(number, now)
        waited_s = now - needed_at
        return helper_s >= TIMEOUT_FACTOR * local_s and waited_s >= GRACE * local_s

    def _collect_helper_chunks(self) -> Collection[int]:
        """Use the chunks that helpers have finished. Return those that they are still playing."""
        claimed = []
        delegated_paths = self._helpers.parts.delegated_chunks(self._matchup)
        for number, chunk in enumerate(self._chunks):
            if number in self._known or chunk not in delegated_paths:
                continue
            path = delegated_paths[chunk]
            if path is None:
                claimed.append(number)
                self._claimed_at.setdefault(number, self._helpers.clock())
            elif games := self._helpers.parts.load_games(path, self._series, chunk):
                self._series.watch.store.save(self._series.name, chunk[0], games)
                self._known[number] = list(games)
                self._timeout.wait_factor = 1.0
                self._helpers.on_part_used()
        return claimed

    def _play_chunk(self, number: int, missing: Sequence[int]) -> None:
        chunk = self._chunks[number]
        ahead = tuple(self._chunks[index] for index in missing if index != number)[:AHEAD_MAX]
        self._helpers.on_chunk_started(ChunkStarted(self._matchup, chunk, ahead))
        started_at = self._helpers.clock()
        self._known[number] = self._series.play(*chunk)
        self._timeout.record_local_duration(chunk[1] - chunk[0], self._helpers.clock() - started_at)


def verify_helper_chunk(match: StoredMatch, series: MatchSeries, chunk: ChunkRange) -> list[MatchGameRecord]:
    """Check and replay a part and return its games.

    Raises StorageError if they are not those of this chunk and series.
    """
    expected = (str(series.book.key), [agent.id for agent in series.identities], series.book.record, series.seed[0])
    if (match.config_key, [agent.id for agent in match.agents], match.book, match.seed) != expected:
        raise StorageError(
            "this partial result belongs to another match: its game, agents, opening book or seed differs"
        )

    games = [MatchGameRecord(**dict(game)) for game in match.games]
    openings = series.openings[slice(*chunk)]
    players = series.book.key.players
    if match.purpose != PART_PURPOSE or not is_complete_chunk(games, openings, players):
        raise StorageError(
            f"this partial result does not contain the games of blocks {chunk[0]} to {chunk[1] - 1}, which were "
            "requested"
        )
    check_match(match)
    return games
