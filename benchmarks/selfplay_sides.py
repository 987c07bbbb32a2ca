"""Compares the selfplay speed of two sides: groups of processes that play on the same cores in turns.

While one side plays, the other is stopped with SIGSTOP. So start-up time does not count, and both sides run under the
same conditions. Decisions are counted, because games end in waves. `per_core_s` is the number of decisions per second
of CPU time of all processes of a side, so other users of the machine hardly affect it.
"""

import json
import os
import select
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from statistics import median
from time import perf_counter

import psutil

from managers.machine.node_folder import NodeFolder
from managers.state.ports import JobMessage
from managers.state.records.jobs import Job
from managers.state.records.tasks import SelfplayTask
from ringrift_core.errors import RulesError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import ModelRegistry

READY_S = 300.0
COUNTED = "decisions"
JOBS = "ringrift_core.jobs"
Rates = Mapping[str, float]


@dataclass(slots=True)
class Side:
    """The processes of one side and what their jobs have reported."""

    roots: Sequence["subprocess.Popen[bytes]"]
    warm_s: float = 3.0  # start of a turn that does not count: late reports arrive, and nodes find a leader
    counted: dict[str, int] = field(default_factory=dict)  # decisions, by job
    made: int = 0  # decisions by all jobs together
    text: dict[int, bytes] = field(default_factory=dict)  # unfinished lines, by process

    def listen(self, seconds: float) -> None:
        """Read reports for some seconds."""
        outputs = {root.stdout.fileno(): root.pid for root in self.roots if root.stdout is not None}
        until = perf_counter() + seconds
        while (left_s := until - perf_counter()) > 0:
            for output in select.select(list(outputs), [], [], left_s)[0]:
                self._take(outputs[output], os.read(output, 1 << 16))

    def _take(self, root: int, chunk: bytes) -> None:
        if not chunk:
            raise RulesError("a side has ended by itself")
        *lines, self.text[root] = (self.text.get(root, b"") + chunk).split(b"\n")
        for line in lines:
            report = json.loads(line)
            if report["event"] == "progress":
                job = str(report.get("job", root))
                counted = int(report[COUNTED])
                self.made += max(0, counted - self.counted.get(job, 0))  # a restarted job counts from 0
                self.counted[job] = counted

    def signal(self, number: int) -> None:
        """Send a signal to all processes, to parents before their children."""
        for process in self.processes():
            with suppress(psutil.NoSuchProcess):
                process.send_signal(number)

    def processes(self) -> list[psutil.Process]:
        """All processes of the side, each root before its children."""
        roots = [psutil.Process(root.pid) for root in self.roots]
        return [process for root in roots for process in (root, *root.children(recursive=True))]

    def turn(self, seconds: float) -> Rates:
        """Let this side play for one turn, and return its rates."""
        self.signal(signal.SIGCONT)
        self.listen(self.warm_s)
        made_before = self.made
        before = self._cpu_s()
        began = perf_counter()
        self.listen(seconds)
        took_s = perf_counter() - began
        after = self._cpu_s()
        made = self.made - made_before
        self.signal(signal.SIGSTOP)
        jobs_s, others_s = (after[index] - before[index] for index in (0, 1))
        return {
            "per_s": made / took_s, "per_core_s": made / (jobs_s + others_s),
            "other_processes_cores": others_s / took_s,
        }  # fmt: skip

    def _cpu_s(self) -> tuple[float, float]:
        """CPU seconds that the jobs have used, and those of the other processes."""
        totals_s = [0.0, 0.0]
        for process in self.processes():
            with suppress(psutil.NoSuchProcess):
                times = process.cpu_times()
                totals_s[JOBS not in process.cmdline()] += times.user + times.system
        return totals_s[0], totals_s[1]


def progress_line(job: Job, report: JobMessage) -> bytes | None:
    """The line that tells the measuring process about a selfplay job with a net; None for other reports."""
    if report["event"] != "progress" or not isinstance(job.task, SelfplayTask) or job.task.model is None:
        return None
    return (json.dumps({"event": "progress", "job": job.id, COUNTED: report[COUNTED]}) + "\n").encode()


def register_random_net(folder: NodeFolder, game: str) -> str:
    """Register a nano net with random weights in the registry of a node; return its digest."""
    import torch  # noqa: PLC0415 - the processes of the sides do not need it

    from ringrift_core.nn.formats.checkpoint import save_checkpoint  # noqa: PLC0415
    from ringrift_core.nn.formats.checkpoint_metadata import CheckpointMetadata  # noqa: PLC0415
    from ringrift_core.nn.net import Net  # noqa: PLC0415

    torch.manual_seed(1)
    path = folder.root / "net.pth"
    now = datetime.now(UTC)
    save_checkpoint(path, Net(ConfigKey.parse(game), "nano"), CheckpointMetadata(1, now.isoformat()))
    return ModelRegistry(folder.models).register(path, now).sha256


def start(command: Sequence[str]) -> "subprocess.Popen[bytes]":
    """Start a process with pipes for its standard input and output."""
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)  # noqa: S603


def await_ready(sides: Sequence[Side], processes: int) -> None:
    """Wait until each side has `processes` jobs that play; RulesError if that takes too long."""
    until = perf_counter() + READY_S
    while any(sum(map(bool, side.counted.values())) < processes for side in sides):
        if perf_counter() > until:
            raise RulesError(f"the jobs do not play within {READY_S:g} s")
        for side in sides:
            side.listen(1.0)


def in_turns(
    first: tuple[str, Side], second: tuple[str, Side], turns: int, seconds: float, on_turn: Callable[[str], None]
) -> dict[str, Rates]:
    """Let two running sides play `turns` turns each; return their median rates and leave both stopped."""
    sides = dict((first, second))
    order = (first[0], second[0], second[0], first[0])
    turn_rates: dict[str, list[Rates]] = {name: [] for name in sides}
    for side in sides.values():
        side.signal(signal.SIGSTOP)
    for number in range(2 * turns):
        name = order[number % 4]
        turn_rates[name].append(sides[name].turn(seconds))
        on_turn(f"{name} {turn_rates[name][-1]}")
    return {
        name: {metric: round(median(turn[metric] for turn in rates), 3) for metric in rates[0]}
        for name, rates in turn_rates.items()
    }


def kill_all(sides: Sequence[Side]) -> None:
    """Kill all processes of all sides."""
    for side in sides:
        side.signal(signal.SIGKILL)
        for root in side.roots:
            root.wait()
