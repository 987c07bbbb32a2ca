"""A suspicion ends sooner the more members share it (Lifeguard, section IV-B). Times are in seconds of any clock."""

from collections.abc import Iterable
from math import log


class SuspicionTimer:
    """The members that suspect one member, and when the suspicion turns into a verdict."""

    __slots__ = ("_expected", "_longest_s", "began", "declared_dead", "shortest_s", "suspecters")

    def __init__(self, began: float, shortest_s: float, longest_s: float, expected: int) -> None:
        """Start the timer. After `expected` confirmations, the suspicion lasts only `shortest_s`."""
        self.began = began
        self.suspecters: tuple[int, ...] = ()  # first-ring positions of the members whose probes have failed
        self.declared_dead = False  # whether another member has declared the suspect dead
        self.shortest_s = shortest_s
        self._longest_s = longest_s
        self._expected = expected

    def add_confirmations(self, suspecters: Iterable[int]) -> bool:
        """Add members that share the suspicion, as many as can matter, and return whether any was added."""
        capacity = self._expected + 1 - len(self.suspecters)
        unseen = dict.fromkeys(suspecter for suspecter in suspecters if suspecter not in self.suspecters)
        added = tuple(unseen)[: max(0, capacity)]
        self.suspecters += added
        return bool(added)

    @property
    def has_max_confirmations(self) -> bool:
        """Whether more suspecters would change nothing."""
        return self.declared_dead or self._confirmations >= self._expected

    @property
    def expires_at(self) -> float:
        """The time at which the member is declared dead, unless it refutes the suspicion before."""
        if self.has_max_confirmations:
            return self.began + self.shortest_s
        # The timeout falls from the longest to the shortest with the logarithm of the confirmations.
        saved_share = log(self._confirmations + 1) / log(self._expected + 1)
        return self.began + self._longest_s - (self._longest_s - self.shortest_s) * saved_share

    @property
    def _confirmations(self) -> int:
        return max(0, len(self.suspecters) - 1)
