"""The link and the disk of a simulated machine."""

from collections import Counter
from dataclasses import dataclass, field
from math import inf

MBIT = 125_000  # bytes per second


@dataclass(slots=True)
class LinkDirection:
    """One direction of a link; it carries one transfer after the other."""

    bytes_per_s: float = inf
    carried: Counter = field(default_factory=Counter)  # bytes, by purpose
    free_t: float = 0.0

    def carry(self, t: float, size_bytes: float, purpose: str) -> float:
        """Queue a transfer; return when it ends."""
        self.carried[purpose] += size_bytes
        self.free_t = max(self.free_t, t) + size_bytes / self.bytes_per_s
        return self.free_t


@dataclass(slots=True)
class InternetLink:
    """A connection to the internet; unlimited by default."""

    down: LinkDirection = field(default_factory=LinkDirection)
    up: LinkDirection = field(default_factory=LinkDirection)

    @staticmethod
    def from_mbit(down: float, up: float) -> "InternetLink":
        return InternetLink(LinkDirection(down * MBIT), LinkDirection(up * MBIT))

    def send(self, receiver: "InternetLink", t: float, size_bytes: float, purpose: str) -> float:
        """Queue a transfer at both ends; return when it has arrived."""
        return max(self.up.carry(t, size_bytes, purpose), receiver.down.carry(t, size_bytes, purpose))


@dataclass(slots=True)
class DiskSpace:
    """The space on a disk. It accepts more than fits, so that a run shows by how much it was too small."""

    size_bytes: float = 1e18
    used_bytes: float = 0.0
    files: int = 0
    used_bytes_max: float = 0.0
    files_max: int = 0

    @property
    def free_bytes(self) -> float:
        return self.size_bytes - self.used_bytes

    def add(self, size_bytes: float, files: int = 1) -> None:
        self.used_bytes += size_bytes
        self.files += files
        self.used_bytes_max = max(self.used_bytes_max, self.used_bytes)
        self.files_max = max(self.files_max, self.files)

    def remove(self, size_bytes: float, files: int = 1) -> None:
        self.used_bytes -= size_bytes
        self.files -= files
