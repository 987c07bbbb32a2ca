"""The sizes of nets; in a separate file, so that they are available without torch."""

from dataclasses import dataclass

POOL_EVERY = 3  # blocks 2, 5, 8, ... have a global pooling branch
RAY_WIDTH = 16  # length of the source and destination vectors, whose product gives the logit of a RAY id
DISTANCES = 8  # rays of this length or more share one bias
HIDDEN = 64  # of the value head


@dataclass(frozen=True, slots=True)
class Arch:
    """Size of a net."""

    name: str
    blocks: int
    channels: int  # a multiple of 32: the int8 kernels compute so many at once, and check no bounds


ARCHS = {
    arch.name: arch
    for arch in (
        Arch("nano", 4, 32),
        Arch("micro", 6, 64),
        Arch("small", 10, 128),
        Arch("base", 15, 192),
        Arch("large", 20, 256),
        Arch("huge", 40, 256),
    )
}
