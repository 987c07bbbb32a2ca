"""AnalysisQueue: the reviews and puzzles that people have requested.

They take seconds, so a separate thread computes them one at a time, and requests only poll their progress.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from queue import SimpleQueue

from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.play.engine import PlayEngine
from ringrift_core.play.game_review import ProgressCallback, review_game
from ringrift_core.play.play_sessions import PlayBusyError
from ringrift_core.play.puzzle_finder import find_puzzles
from ringrift_core.play.schemas import PuzzlesResponse, ReviewResponse

AnalysisResponse = ReviewResponse | PuzzlesResponse
Analyser = Callable[[str, Sequence[str], PlayEngine, ProgressCallback], AnalysisResponse]

KINDS: Mapping[str, tuple[Analyser, type[AnalysisResponse]]] = {
    "review": (review_game, ReviewResponse),
    "puzzles": (find_puzzles, PuzzlesResponse),
}
WAITING_MAX = 8
CACHED_MAX = 256


class MissingAnalysisError(RingriftError):
    """The analysis was not started, or is no longer cached."""


@dataclass(slots=True)
class AnalysisTask:
    """The analysis of one game."""

    work: Analyser
    key: str
    plies: Sequence[str]
    response: AnalysisResponse
    error: str = ""  # why it has failed

    def set_progress(self, progress: float) -> None:
        """Publish the share of the work that is done."""
        self.response = self.response.model_copy(update={"progress": round(progress, 2)})


class AnalysisQueue:
    """The latest CACHED_MAX analyses. Only one thread may call `enqueue` and `poll`, and another one `run`."""

    def __init__(self, engine: PlayEngine) -> None:
        self._engine = engine
        self._analyses: dict[tuple[str, str], AnalysisTask] = {}  # by kind and id of the game
        self._waiting: SimpleQueue[AnalysisTask] = SimpleQueue()

    def enqueue(self, kind: str, game_id: str, key: str, plies: Sequence[str]) -> None:
        """Queue an analysis unless it exists; PlayBusyError if too many are waiting."""
        if (kind, game_id) in self._analyses:
            return
        if self._waiting.qsize() >= WAITING_MAX:
            raise PlayBusyError("this node is busy analysing other games; try again in a minute")
        work, response_type = KINDS[kind]
        analysis = AnalysisTask(work, key, plies, response_type(progress=0))
        self._analyses[kind, game_id] = analysis
        self._waiting.put(analysis)
        if len(self._analyses) > CACHED_MAX:
            del self._analyses[next(iter(self._analyses))]

    def poll(self, kind: str, game_id: str) -> AnalysisResponse:
        """Return an analysis or its progress. If it has failed, raise StorageError and let it be queued again."""
        analysis = self._analyses.get((kind, game_id))
        if analysis is None:
            raise MissingAnalysisError("this game has not been analysed")
        if analysis.error:
            del self._analyses[kind, game_id]
            raise StorageError(analysis.error)
        return analysis.response

    def run(self) -> None:
        """Compute analyses forever."""
        while True:
            self.compute_next()

    def compute_next(self) -> None:
        """Wait for an analysis, and compute it."""
        analysis = self._waiting.get()
        try:
            analysis.response = analysis.work(analysis.key, analysis.plies, self._engine, analysis.set_progress)
        except (RingriftError, MemoryError) as error:
            analysis.error = f"the game cannot be analysed: {str(error) or 'not enough memory'}"
