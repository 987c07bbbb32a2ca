"""Studies: the reviews and puzzles that people have asked for.

They take seconds, so a separate thread computes them one at a time, and requests only poll their progress.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from queue import SimpleQueue

from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.play.puzzles import puzzles_in
from ringrift_core.play.records import PuzzlesResponse, ReviewResponse
from ringrift_core.play.review import Progress, review_of
from ringrift_core.play.tables import BusyError
from ringrift_core.play.thinker import PlayEngine

AnalysisResponse = ReviewResponse | PuzzlesResponse
Work = Callable[[str, Sequence[str], PlayEngine, Progress], AnalysisResponse]

KINDS: Mapping[str, tuple[Work, type[AnalysisResponse]]] = {
    "review": (review_of, ReviewResponse),
    "puzzles": (puzzles_in, PuzzlesResponse),
}
WAITING_MAX = 8
CACHED_MAX = 256


class MissingStudyError(RingriftError):
    """The study was not begun, or is no longer kept."""


@dataclass(slots=True)
class Study:
    """The work on one game."""

    work: Work
    key: str
    plies: Sequence[str]
    response: AnalysisResponse
    error: str = ""  # why it has failed

    def note(self, progress: float) -> None:
        """Show how far the work is."""
        self.response = self.response.model_copy(update={"progress": round(progress, 2)})


class Studies:
    """The latest CACHED_MAX studies. Only one thread may call `begin` and `answer`, and another one `run`."""

    def __init__(self, engine: PlayEngine) -> None:
        self._engine = engine
        self._studies: dict[tuple[str, str], Study] = {}  # by kind and id of the game
        self._waiting: SimpleQueue[Study] = SimpleQueue()

    def begin(self, kind: str, game_id: str, key: str, plies: Sequence[str]) -> None:
        """Queue a study unless it exists; BusyError if too many are waiting."""
        if (kind, game_id) in self._studies:
            return
        if self._waiting.qsize() >= WAITING_MAX:
            raise BusyError("this node is busy analysing other games; try again in a minute")
        work, response = KINDS[kind]
        study = self._studies[kind, game_id] = Study(work, key, plies, response(progress=0))
        self._waiting.put(study)
        if len(self._studies) > CACHED_MAX:
            del self._studies[next(iter(self._studies))]

    def poll(self, kind: str, game_id: str) -> AnalysisResponse:
        """A study as far as it is done; StorageError if it has failed, and then it can be begun again."""
        study = self._studies.get((kind, game_id))
        if study is None:
            raise MissingStudyError("this game has not been analysed")
        if study.error:
            del self._studies[kind, game_id]
            raise StorageError(study.error)
        return study.response

    def run(self) -> None:
        """Compute studies for ever."""
        while True:
            self.compute_next()

    def compute_next(self) -> None:
        """Wait for a study, and compute it."""
        study = self._waiting.get()
        try:
            study.response = study.work(study.key, study.plies, self._engine, study.note)
        except (RingriftError, MemoryError) as error:
            study.error = f"the game cannot be analysed: {str(error) or 'not enough memory'}"
