"""Measures proposals per second of LocalConsensus on a durable log, with 1 and with 64 proposers; prints JSON.

    python benchmarks/consensus_log.py [FOLDER]

The upper bound is a bare loop that writes and fsyncs as many bytes on the same disk, right before and after each run;
`share` is the median ratio of a run to the bound around it. FOLDER, by default the current one, selects the disk. With
many proposers one fsync covers many records: `records_per_fsync`. `snapshots` shows how long the proposals of one
proposer take while snapshots of a large state are written again and again (`worst_ms`: the slowest of each run, median
over the runs).
"""

import asyncio
import json
import os
import sys
from collections.abc import Sequence
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from time import perf_counter

from managers.log.disk import DiskFolder
from managers.log.durable_log import DurableLog
from managers.log.local_consensus import LocalConsensus, LogWriteLimits
from ringrift_core.commands.bench.engine import cpu_name
from ringrift_core.storage import fsync_file
from ringrift_core.system.resources import usable_cores

BODY_BYTES = 200  # a command
PROPOSERS = (1, 64)
RUNS = 5
RUN_S = 0.7
WAIT_S = 60.0
STATE_BYTES = 8 << 20  # 10,000 finished jobs of 800 bytes
NEVER = LogWriteLimits(compact_records=1 << 40, compact_bytes=1 << 40)
OFTEN = LogWriteLimits(compact_records=100, compact_bytes=1 << 40)


class CountingMachine:
    """A state machine that counts commands; its snapshot is as large as that of a busy cluster."""

    def initial(self) -> int:
        """Start at 0."""
        return 0

    def apply(self, state: int, body: bytes) -> tuple[int, int]:
        """Count one command."""
        return state + 1, len(body)

    def dump(self, state: int) -> bytes:
        """Write the count and padding."""
        return state.to_bytes(8, "big") + bytes(STATE_BYTES)

    def load(self, content: bytes) -> int:
        """Read the count."""
        return int.from_bytes(content[:8], "big")


class CountingLog(DurableLog):
    """A log that counts its fsyncs of records."""

    appends = 0

    def append(self, bodies: Sequence[bytes]) -> int:
        """Append and count."""
        self.appends += 1
        return super().append(bodies)


def bare_per_s(folder: Path) -> float:
    """Writes per second of a bare loop that appends to one file, with an fsync each."""
    handle = os.open(folder / "bare", os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o644)
    content = bytes(BODY_BYTES)
    count = 0
    started = perf_counter()
    while perf_counter() - started < RUN_S:
        os.write(handle, content)
        fsync_file(handle)
        count += 1
    took = perf_counter() - started
    os.close(handle)
    return count / took


async def waits_s(log: DurableLog, proposers: int, settings: LogWriteLimits) -> list[float]:
    """How long each proposal of a run took, in the order in which they were applied."""
    waits = []
    async with LocalConsensus(CountingMachine(), log, settings) as served:
        ends = perf_counter() + RUN_S

        async def propose() -> None:
            while (started := perf_counter()) < ends:
                await served.propose(bytes(BODY_BYTES), WAIT_S)
                waits.append(perf_counter() - started)

        await asyncio.gather(*(propose() for _ in range(proposers)))
    return waits


def against_bound(folder: Path, proposers: int) -> dict[str, float]:
    """Medians over RUNS runs, each between two measurements of the bound."""
    rates = []
    bounds = []
    shared = []
    for run in range(RUNS):
        log = CountingLog(DiskFolder(folder / f"log-{proposers}-{run}"))
        before = bare_per_s(folder)
        count = len(asyncio.run(waits_s(log, proposers, NEVER)))
        bounds.append((before + bare_per_s(folder)) / 2)
        rates.append(count / RUN_S)
        shared.append(count / log.appends)
    return {
        "proposers": proposers,
        "proposals_per_s": round(median(rates)),
        "bare_fsyncs_per_s": round(median(bounds)),
        "share": round(median(rate / bound for rate, bound in zip(rates, bounds, strict=True)), 2),
        "records_per_fsync": round(median(shared), 1),
    }


def with_snapshots(folder: Path) -> dict[str, float]:
    """How long proposals take while snapshots are written."""
    worst = []
    usual = []
    for run in range(RUNS):
        waits = asyncio.run(waits_s(DurableLog(DiskFolder(folder / f"snapshots-{run}")), 1, OFTEN))
        worst.append(max(waits))
        usual.append(median(waits))
    milliseconds = {"median_ms": round(1000 * median(usual), 2), "worst_ms": round(1000 * median(worst), 1)}
    return {"state_bytes": STATE_BYTES, **milliseconds}


def main() -> None:
    """Print the figures of one disk."""
    with TemporaryDirectory(dir=sys.argv[1] if sys.argv[1:] else ".", prefix=".bench-") as name:
        results = [against_bound(Path(name), proposers) for proposers in PROPOSERS]
        report = {"body_bytes": BODY_BYTES, "runs": RUNS, "results": results, "snapshots": with_snapshots(Path(name))}
    print(json.dumps({**report, "cpu": cpu_name(), "cores": usable_cores()}, indent=1))


if __name__ == "__main__":
    main()
