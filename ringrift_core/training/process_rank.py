"""Rank: this process's position among all processes of a run."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Rank:
    """A process's number in its run; it takes every `world_size`-th sample of a batch, from `number` on."""

    number: int = 0
    world_size: int = 1
    local: "Rank | None" = None  # its rank on its own machine, if the run spans machines without a shared disk

    @property
    def local_rank(self) -> "Rank":
        """The rank among the processes that share this one's cores and files."""
        return self.local or self

    def loss_weight(self, batch: int) -> float:
        """Return this rank's loss factor, so that the mean over ranks is the batch mean even for an uneven split."""
        return len(range(batch)[self.batch_slice]) * self.world_size / batch

    @property
    def is_main(self) -> bool:
        """Whether this is the rank that writes files and reports progress."""
        return self.number == 0

    @property
    def batch_slice(self) -> slice:
        """This rank's part of a batch."""
        return slice(self.number, None, self.world_size)
