"""JobWatch: reads the reports of a running job, and measures how much it did in an interval."""

import asyncio
import time
from collections.abc import Mapping
from dataclasses import dataclass, field

from managers.state.ports import Child, Ending, Report

COUNTS: Mapping[str, tuple[str, ...]] = {"selfplay": ("judged", "decisions"), "training": ("step",)}


@dataclass(slots=True)
class JobWatch:
    """One job on one GPU; `read` runs until the job has ended."""

    uuid: str  # of the GPU that it was granted
    kind: str
    child: Child
    device: str = ""  # where its net computed
    ending: Ending | None = None
    reports: list[tuple[float, Report]] = field(default_factory=list)  # monotonic seconds and progress
    last: Report = field(default_factory=dict)
    settled: asyncio.Event = field(default_factory=asyncio.Event)  # it works, or has ended

    async def read(self) -> None:
        """Take the reports."""
        async for report in self.child.reports():
            self.last = report
            if report.get("event") == "device":
                self.device = str(report.get("device"))
            elif report.get("event") == "progress":
                self.reports.append((time.monotonic(), report))
            if self.works:
                self.settled.set()
        self.ending = await self.child.wait()
        self.settled.set()

    @property
    def works(self) -> bool:
        """Whether its net has computed and its speed can be measured."""
        return bool(self.device and self.reports)

    def rates(self, since: float, until: float) -> dict[str, float]:
        """What it did per second in a time span, by name of the count; 0 without two reports in it."""
        within = [it for it in self.reports if since <= it[0] <= until]
        if len(within) < 2:
            return dict.fromkeys(COUNTS[self.kind], 0.0)
        (began, first), (ended, last) = within[0], within[-1]
        return {name: (number(last, name) - number(first, name)) / (ended - began) for name in COUNTS[self.kind]}


def number(report: Report, name: str) -> float:
    """A count in a report."""
    value = report.get(name)
    return float(value) if isinstance(value, int | float) else 0.0
