"""The sizes of nets; in a separate file, so that they are available without torch."""

from dataclasses import dataclass
from typing import Self

from ringrift_core.config.net_sizes import NAMED_SIZES, NET_VERSION, normalize_size, parse_net_size
from ringrift_core.errors import InvalidArgumentError

POOL_EVERY = 3  # blocks 2, 5, 8, ... have a global pooling branch
RAY_WIDTH = 16  # length of the source and destination vectors, whose product gives the logit of a RAY id
DISTANCES = 8  # rays of this length or more share one bias
HIDDEN = 64  # units of the value head in version 1
FINISH_ROUNDS = (1, 3)  # the finish head predicts who wins within this many rounds; for the mover, 1 is this turn
LEAKY_SLOPE = 0.1  # a unit that is negative in all positions still has a gradient, and can recover


@dataclass(frozen=True, slots=True)
class NetArch:
    """Size and version of a net."""

    name: str
    blocks: int
    channels: int
    version: int = NET_VERSION

    @property
    def value_hidden_width(self) -> int:
        """The width of the value head's hidden layer."""
        return HIDDEN if self.version == 1 else 2 * max(HIDDEN, self.channels)

    @classmethod
    def parse(cls, size: str, version: int = NET_VERSION) -> Self:
        """Parse a named size or BLOCKSxCHANNELS. Raises InvalidArgumentError for any other text."""
        try:
            return cls(normalize_size(size), *parse_net_size(size), version)
        except ValueError as error:
            raise InvalidArgumentError(str(error)) from None


ARCHS = {name: NetArch.parse(name) for name in NAMED_SIZES}
