"""PlannedFile: a file that a node will fetch from other nodes."""

from managers.state.records.base import StateRecord


class PlannedFile(StateRecord):
    """A file that is not here yet."""

    kind: str  # net, shard or gauntlet
    game: str
    name: str  # its SHA-256, or the first digits
    size_bytes: int | None = None  # None: not known yet
    nodes: tuple[str, ...]  # that have it, as far as is known
