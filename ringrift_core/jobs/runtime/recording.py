"""Lets a job record some of its games with their search data, if its spec requests it."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from ringrift_core.jobs.spec import GauntletSpec, SelfplaySpec
from ringrift_core.records.recorder import GameRecorder
from ringrift_core.records.seat_info import SeatInfo


@contextmanager
def open_game_recorder(
    spec: SelfplaySpec | GauntletSpec, players: Sequence[SeatInfo] = ()
) -> Iterator[GameRecorder | None]:
    """Provide a recorder for games between `players`, or None if the spec does not ask for recording."""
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
