"""Lets a job keep some of its games with what the search saw, if its spec asks for it."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from ringrift_core.jobs.spec import GauntletSpec, SelfplaySpec
from ringrift_core.play.api_records import SeatInfo
from ringrift_core.play.game_recorder import GameRecorder


@contextmanager
def record_games(spec: SelfplaySpec | GauntletSpec, players: Sequence[SeatInfo] = ()) -> Iterator[GameRecorder | None]:
    """What keeps the games until the block ends; None if none are to be kept. `players`: see GameRecorder."""
    record = spec.record
    if record is None:
        yield None
        return
    recorder = GameRecorder(record.folder, record.bytes_max, spec.game, spec.kind)
    recorder.players = players
    try:
        yield recorder
    finally:
        recorder.close()
