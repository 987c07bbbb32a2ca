"""The sizes of nets; in a separate file, so that they are available without torch."""

from dataclasses import dataclass
from typing import Self

from config.net_sizes import NAMED_SIZES, normalize_size, parse_size
from ringrift_core.errors import RulesError

POOL_EVERY = 3  # blocks 2, 5, 8, ... have a global pooling branch
RAY_WIDTH = 16  # length of the source and destination vectors, whose product gives the logit of a RAY id
DISTANCES = 8  # rays of this length or more share one bias
HIDDEN = 64  # of the value head


@dataclass(frozen=True, slots=True)
class Arch:
    """Size of a net."""

    name: str
    blocks: int
    channels: int

    @classmethod
    def parse(cls, size: str) -> Self:
        """The architecture with a named size or BLOCKSxCHANNELS; RulesError for any other text."""
        try:
            return cls(normalize_size(size), *parse_size(size))
        except ValueError as error:
            raise RulesError(str(error)) from None


ARCHS = {name: Arch.parse(name) for name in NAMED_SIZES}
