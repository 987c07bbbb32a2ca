"""A cluster whose node a judges a candidate while others could help."""

from managers.cluster.hardware_reports import PROTOCOL
from managers.deciders.scheduling.gauntlet_parts import PendingChunk
from managers.state.commands import Enqueue, Join
from managers.state.records.tasks import GauntletPartOutcome, GauntletPartTask, GauntletTask
from tests.support.builders.cluster_state import A, StateBuilder, origin_from_name

PLAYED = GauntletPartOutcome(sha256="d" * 64, games=64)


class SplitGauntletState(StateBuilder):
    """Node a judges, the others help."""

    def __init__(self, *others: str, cores: int = 1) -> None:
        super().__init__("a")
        for name in ("a", *others):
            self.member(name, cores)
        self.add_candidate(A)
        self.fence = self.start_job(self.gauntlet().id, "a")

    @property
    def task(self) -> GauntletTask:
        task = self.gauntlet().task
        assert isinstance(task, GauntletTask)
        return task

    def member(self, name: str, cores: int = 1, protocol: int = PROTOCOL) -> None:
        self.do(Join(node=name, session=1, cores=cores, protocol=protocol, origin=origin_from_name(name)))

    def part_task(self, first: int = 25, row: int = 0) -> GauntletPartTask:
        return GauntletPartTask(gauntlet=self.gauntlet().id, of=self.task, row=row, first=first, last=first + 32)

    def part(self, first: int = 25, row: int = 0) -> str:
        """A part that waits."""
        return self.do(Enqueue(task=self.part_task(first, row), priority=80, attempts_max=1)).job or ""


def ahead(*firsts: int, row: int = 0) -> tuple[PendingChunk, ...]:
    """What a judge says that it will need."""
    return tuple(PendingChunk(row=row, first=first, last=first + 32) for first in firsts)
