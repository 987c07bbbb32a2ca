"""ChunkRequestScheduler: decides which chunks of a file to request from which holder. Pure.

Chunks are assigned in runs of consecutive chunks, from the start of the file. Once all are assigned, an idle holder
also gets chunks that a busy one has not delivered yet (a hedged request), so that the slowest holder does not delay the
end. If a holder fails, its chunks are assigned again.
"""

from collections.abc import Collection


class ChunkRequestScheduler:
    """Hands out the chunks of a file that are not here yet."""

    def __init__(self, count: int, have: Collection[int], run_max: int) -> None:
        """Schedule `count` chunks, except those in `have`.

        `run_max` is the largest number of chunks in one request.
        """
        self._free = [index for index in range(count) if index not in have]
        self._missing = set(self._free)
        self._run_max = run_max
        self._requested: dict[str, list[int]] = {}  # by holder: requested chunks that are not here yet

    @property
    def is_complete(self) -> bool:
        """Whether every chunk is here."""
        return not self._missing

    @property
    def missing_count(self) -> int:
        """The number of chunks that are not here."""
        return len(self._missing)

    def assign_chunks(self, holder: str, holders: int) -> range | None:
        """Return the next run of chunks for a holder, or None if there is none now. `holders` is their number."""
        even_share = -(-len(self._free) // max(1, holders))  # rounded up
        share = max(1, min(self._run_max, even_share))
        run = _first_consecutive(self._free, share) or self._pick_hedged_chunks(holder)
        if run is None:
            return None
        self._free = [index for index in self._free if index not in run]
        self._requested[holder] = list(run)
        return run

    def mark_received(self, index: int) -> None:
        """Mark a chunk as here and verified."""
        self._missing.discard(index)
        for requested in self._requested.values():
            if index in requested:
                requested.remove(index)

    def requeue_undelivered(self, holder: str) -> None:
        """Take back what a holder has not delivered, so that it can be requested from others."""
        undelivered = self._requested.pop(holder, [])
        elsewhere = {index for requested in self._requested.values() for index in requested}
        self._free = sorted({*self._free, *(index for index in undelivered if index not in elsewhere)} & self._missing)

    def _pick_hedged_chunks(self, holder: str) -> range | None:
        """Return the last part of what the busiest other holder has not delivered, unless it is hedged already."""
        pending = [index for requested in self._requested.values() for index in requested]
        for other, requested in sorted(self._requested.items(), key=lambda entry: -len(entry[1])):
            unhedged = [index for index in requested if pending.count(index) == 1]
            if other != holder and unhedged:
                return _last_consecutive(unhedged, max(1, len(unhedged) // 2))
        return None


def _first_consecutive(indices: list[int], limit: int) -> range | None:
    if not indices:
        return None
    length = 1
    while length < min(limit, len(indices)) and indices[length] == indices[0] + length:
        length += 1
    return range(indices[0], indices[0] + length)


def _last_consecutive(indices: list[int], limit: int) -> range:
    length = 1
    while length < min(limit, len(indices)) and indices[-1 - length] == indices[-1] - length:
        length += 1
    return range(indices[-1] - length + 1, indices[-1] + 1)
