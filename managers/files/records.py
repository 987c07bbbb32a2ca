"""The records in which a node reports the files that it lacks. Clients import them too."""

from managers.state.records.base import StateRecord


class MissingShards(StateRecord):
    """Shards that no living node holds, as far as this node knows what the others had."""

    game: str
    nodes: tuple[str, ...]  # the silent nodes that last held these shards
    shards: int
    games: int
    rows: int


class PlannedDownload(StateRecord):
    """A file that is not here yet."""

    kind: str  # net, shard or gauntlet
    game: str
    name: str  # its SHA-256, or the first digits
    size_bytes: int | None = None  # None: not known yet
    nodes: tuple[str, ...]  # the nodes that are known to have the file
