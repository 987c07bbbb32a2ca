"""The kinds of faults that a shard can have."""

from enum import Enum

from ringrift_core.errors import StorageError


class ShardFault(Enum):
    """Kinds of faults, in the order in which a shard is tested for them."""

    MANIFEST = "manifest"  # missing, unreadable, or not the manifest of a shard
    MISSING = "missing"  # there is a manifest but no `.npz` file
    TRUNCATED = "truncated"
    DAMAGED = "damaged"  # the digest of the content is not the one in the manifest
    FORMAT = "format"  # the arrays differ from the format or from the manifest's counts
    FOREIGN_RULES = "foreign rules"
    REPLAY = "replay"  # a game has an illegal decision, or another end than recorded
    COUNTS = "counts"  # the manifest's counts are not those of the games
    DUPLICATE = "duplicate"  # all of its games are also in other shards
    NAME = "name"  # the file name does not match the digest of the content


class ShardError(StorageError):
    """A shard that cannot be used; `fault` is the kind, the message says what and where."""

    def __init__(self, fault: ShardFault, problem: str, *, path: object = None) -> None:
        super().__init__(problem, path=path)
        self.fault = fault
