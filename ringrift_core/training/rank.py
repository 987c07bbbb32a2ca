"""Rank: this process's place among all processes of a run."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Rank:
    """This process's number among all processes of a run; it takes every `of`-th row of a batch, from `number` on."""

    number: int = 0
    of: int = 1
    local: "Rank | None" = None  # its place on its own machine, if the run spans machines without a shared disk

    @property
    def on_machine(self) -> "Rank":
        """Its place among the processes that share its cores and files."""
        return self.local or self

    def loss_weight(self, batch: int) -> float:
        """The factor that makes the mean over ranks equal the mean over a batch which they divide unevenly."""
        return len(range(batch)[self.part]) * self.of / batch

    @property
    def writes(self) -> bool:
        """True for the one that writes files and reports."""
        return self.number == 0

    @property
    def part(self) -> slice:
        """This rank's part of a batch."""
        return slice(self.number, None, self.of)
