"""The records in which a node reports the files that it lacks. Clients import them too."""

from managers.state.records.base import StateRecord


class MissingShards(StateRecord):
    """Shards that no living node holds, as far as this node knows what the others had."""

    game: str
    nodes: tuple[str, ...]  # silent ones that held them last
    shards: int
    games: int
    rows: int


class PlannedDownload(StateRecord):
    """A file that is not here yet."""

    kind: str  # net, shard or gauntlet
    game: str
    name: str  # its SHA-256, or the first digits
    size_bytes: int | None = None  # None: not known yet
    nodes: tuple[str, ...]  # that have it, as far as is known
