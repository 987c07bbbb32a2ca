"""A suspicion ends sooner the more members share it (Lifeguard, section IV-B). Times are in seconds of any clock."""

from collections.abc import Iterable
from math import log


class SuspicionTimer:
    """The members that suspect one member, and when the suspicion turns into a verdict."""

    __slots__ = ("_expected", "_longest_s", "began", "declared_dead", "shortest_s", "suspecters")

    def __init__(self, began: float, shortest_s: float, longest_s: float, expected: int) -> None:
        """`expected` is the number of confirmations after which the shortest time counts."""
        self.began = began
        self.suspecters: tuple[int, ...] = ()  # keys of members whose probes of it failed
        self.declared_dead = False  # by another member
        self.shortest_s = shortest_s
        self._longest_s = longest_s
        self._expected = expected

    def add_confirmations(self, suspecters: Iterable[int]) -> bool:
        """Add members that share the suspicion, as many as can matter; return whether any was added."""
        capacity = self._expected + 1 - len(self.suspecters)
        new = tuple(dict.fromkeys(it for it in suspecters if it not in self.suspecters))[: max(0, capacity)]
        self.suspecters += new
        return bool(new)

    @property
    def has_max_confirmations(self) -> bool:
        """Whether more suspecters would change nothing."""
        return self.declared_dead or self._confirmations >= self._expected

    @property
    def expires_at(self) -> float:
        """The time at which the member is declared dead, unless it refutes the suspicion before."""
        if self.has_max_confirmations:
            return self.began + self.shortest_s
        spared = log(self._confirmations + 1) / log(self._expected + 1)
        return self.began + self._longest_s - (self._longest_s - self.shortest_s) * spared

    @property
    def _confirmations(self) -> int:
        return max(0, len(self.suspecters) - 1)
