"""MatchupRunner yields the chunks of one row in order, played by this process or by helpers (other nodes).

While a helper plays a chunk, this process plays others that are missing. If the next chunk in order is still missing
after twice the time that this process needs for one, it plays that chunk itself. Each such timeout halves the following
waits, until a helper delivers a chunk. So the test sees the same chunks in the same order as without help, and helpers
that are slow, vanish or lie cost some time but never change a verdict.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from time import monotonic, sleep

from ringrift_core.evaluation.match import MatchGame
from ringrift_core.evaluation.parts import ChunkRange, NoPartSource, PartSource
from ringrift_core.evaluation.series import MatchSeries

AHEAD_MAX = 16  # missing chunks offered to helpers: twice as many as may help (evaluation.split_max)
TIMEOUT_FACTOR = (
    2.0  # time for a helper since it was first seen playing a chunk, in multiples of this process' own time
)
GRACE = 0.5  # minimum wait once the chunk is needed, in the same unit
UNMEASURED_S = 30.0  # assumed own time for a chunk until this process has played one
PAUSE_S = 0.2  # between two checks for finished parts

NO_PART_SOURCE = NoPartSource()


@dataclass(frozen=True, slots=True)
class ChunkStarted:
    """A chunk that this process begins to play, and other missing chunks that helpers may play."""

    matchup: int
    chunk: ChunkRange
    ahead: tuple[ChunkRange, ...]  # in their order, without `chunk`; AHEAD_MAX at most


@dataclass(frozen=True, slots=True)
class HelperHooks:
    """The parts that helpers play, and functions that report what this process plays and uses."""

    parts: PartSource = NO_PART_SOURCE
    on_chunk_started: Callable[[ChunkStarted], None] = lambda _: None  # called before this process plays a chunk
    on_part_used: Callable[[], None] = lambda: None  # called after a helper's part was used for a chunk
    clock: Callable[[], float] = monotonic
    sleep: Callable[[float], None] = sleep


NO_HELPERS = HelperHooks()


class HelperTimeout:
    """Measures how fast this process plays and adapts the waits for helpers; shared by all rows of a gauntlet."""

    def __init__(self) -> None:
        self.wait_factor = 1.0  # factor of the waits: halved by each timeout, 1 again after each part that arrives
        self._block_s: float | None = None

    def record_duration(self, blocks: int, took_s: float) -> None:
        """Record how long this process took to play `blocks` blocks."""
        self._block_s = took_s / blocks

    def local_duration_s(self, blocks: int) -> float:
        """Estimated time that this process needs for `blocks` blocks."""
        return UNMEASURED_S if self._block_s is None else self._block_s * blocks


def choose_next_chunk(missing: Sequence[int], claimed: Collection[int], *, overdue: bool) -> int | None:
    """Choose which of the missing chunks, given in order, this process plays now; None: wait for helpers.

    Helpers play the `claimed` chunks; `overdue` says that their time for the first missing one is up.
    """
    if overdue or missing[0] not in claimed:
        return missing[0]
    return next((number for number in missing if number not in claimed), None)


class MatchupRunner:
    """Plays one row; iterate over it to get the games chunk by chunk, and stop after any chunk."""

    def __init__(
        self,
        matchup: int,
        series: MatchSeries,
        chunks: Sequence[ChunkRange],
        helpers: HelperHooks,
        timeout: HelperTimeout,
    ) -> None:
        self._matchup = matchup
        self._series = series
        self._chunks = chunks
        self._helpers = helpers
        self._timeout = timeout
        self._known = {
            number: list(games) for number, chunk in enumerate(chunks) if (games := series.stored_games(*chunk))
        }
        self._claimed_at: dict[int, float] = {}  # when a helper was first seen playing a chunk

    def __iter__(self) -> Iterator[list[MatchGame]]:
        for number in range(len(self._chunks)):
            yield self._get_or_play_chunk(number)

    def _get_or_play_chunk(self, number: int) -> list[MatchGame]:
        """The games of a chunk, played if necessary; those of all earlier chunks are known already."""
        needed_at = self._helpers.clock()
        while number not in self._known:
            claimed = self._collect_parts()
            if number in self._known:
                break
            missing = [it for it in range(number, len(self._chunks)) if it not in self._known]
            choice = choose_next_chunk(missing, claimed, overdue=self._is_overdue(number, needed_at))
            if choice is None:
                self._series.watch.beat()
                self._helpers.sleep(PAUSE_S)
                continue
            if choice in claimed:
                self._timeout.wait_factor /= 2
            self._play_chunk(choice, missing)
        return self._known[number]

    def _is_overdue(self, number: int, needed_at: float) -> bool:
        """Whether the helpers' time for a chunk is up."""
        first, last = self._chunks[number]
        now, own_s = self._helpers.clock(), self._timeout.local_duration_s(last - first) * self._timeout.wait_factor
        return now - self._claimed_at.get(number, now) >= TIMEOUT_FACTOR * own_s and now - needed_at >= GRACE * own_s

    def _collect_parts(self) -> Collection[int]:
        """Use the chunks that helpers have finished; return those that they are still playing."""
        claimed = []
        offered = self._helpers.parts.offered_chunks(self._matchup)
        for number, chunk in enumerate(self._chunks):
            if number in self._known or chunk not in offered:
                continue
            path = offered[chunk]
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
        ahead = tuple(self._chunks[it] for it in missing if it != number)[:AHEAD_MAX]
        self._helpers.on_chunk_started(ChunkStarted(self._matchup, chunk, ahead))
        began = self._helpers.clock()
        self._known[number] = self._series.play(*chunk)
        self._timeout.record_duration(chunk[1] - chunk[0], self._helpers.clock() - began)
