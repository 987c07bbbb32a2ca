"""Device: the contexts, memory and time slices of a simulated GPU; pure. All times are simulated seconds."""

from collections import deque
from dataclasses import dataclass, field

from tests.fake_gpu.cost_model import CONTEXT_BYTES

SLICE_S = 2e-3
SAMPLE_S = 1 / 6  # the shortest period over which NVML measures utilisation
QUEUE_DEPTH = 4  # passes that a process may launch ahead of the GPU: about 1,024 kernels


@dataclass
class Pass:
    """A forward or backward pass in a queue."""

    launched_at: float
    left_s: float


@dataclass
class SoloReplay:
    """Replays the calls of a process on a GPU of its own, which gives its speed alone without measurement noise."""

    waited_s: float = 0.0
    _ends: deque[float] = field(default_factory=lambda: deque([0.0] * (QUEUE_DEPTH + 1), QUEUE_DEPTH + 1))

    def launch(self, cpu_s: float, seconds: float) -> None:
        """Queue a pass."""
        self._ends.append(max(self._ends[-1], cpu_s + self.waited_s) + seconds)

    def wait(self, cpu_s: float, pending: int) -> None:
        """Wait for all but the last `pending` passes."""
        self.waited_s = max(self.waited_s, self._ends[-1 - min(pending, QUEUE_DEPTH)] - cpu_s)


@dataclass(eq=False)
class Process:
    """A process that may use the GPU. It has a core of its own, whose clock is `offset_s` plus any real CPU time."""

    pid: int
    kind: str
    offset_s: float = 0.0
    memory_bytes: int = 0  # 0 without a context
    busy_s: float = 0.0
    finished: int = 0  # passes
    queue: deque[Pass] = field(default_factory=deque)
    solo: SoloReplay = field(default_factory=SoloReplay)
    steps: list[tuple[float, float]] = field(default_factory=list)  # when each began: here, and in the replay

    def charge(self, seconds: float) -> None:
        """Spend modelled time on its core."""
        self.offset_s += seconds
        self.solo.waited_s += seconds

    @property
    def training_speed(self) -> float:
        """Its speed from the first to the latest training step, as a share of its speed alone."""
        (first, first_alone), (last, last_alone) = self.steps[0], self.steps[-1]
        return (last_alone - first_alone) / (last - first)


class Device:
    """A GPU without MPS: the processes with pending work take turns."""

    def __init__(self, memory_bytes: int, *, exclusive: bool = False) -> None:
        self.memory_bytes, self.exclusive = memory_bytes, exclusive
        self.now = self.busy_s = 0.0
        self.refusals = 0  # of contexts and allocations
        self.contexts: deque[Process] = deque()  # the first has the current slice
        self._slice_s = SLICE_S  # left of it

    @property
    def free_bytes(self) -> int:
        """Memory that no process holds."""
        return self.memory_bytes - sum(process.memory_bytes for process in tuple(self.contexts))

    def create_context(self, process: Process) -> str:
        """Returns CUDA's error text, or "" on success."""
        if self.exclusive and self.contexts:
            self.refusals += 1
            return "CUDA-capable device(s) is/are busy or unavailable"
        if not self.reserve(process, CONTEXT_BYTES):
            return "out of memory"
        self.contexts.append(process)
        return ""

    def destroy_context(self, process: Process) -> None:
        """Drop the memory and the pending work of a process, if it has a context."""
        if process in self.contexts:
            self.contexts.remove(process)
        process.memory_bytes = 0

    def reserve(self, process: Process, size_bytes: int) -> bool:
        """cudaMalloc, or cudaFree for a negative size; False if too little is free."""
        if size_bytes > self.free_bytes:
            self.refusals += 1
            return False
        process.memory_bytes += size_bytes
        return True

    def run(self, until: float) -> None:
        """Advance the clock to `until`, or to the end of a pass if that comes first: its process may then wake up."""
        while self.now < until:
            ready_at = min((process.queue[0].launched_at for process in self.contexts if process.queue), default=until)
            if ready_at > self.now:
                self.now = min(ready_at, until)
                continue
            process = self.contexts[0]
            if self._slice_s <= 0 or not process.queue or process.queue[0].launched_at > self.now:
                self.contexts.rotate(-1)
                self._slice_s = SLICE_S
                continue
            seconds = min(self._slice_s, process.queue[0].left_s, until - self.now)
            self.now += seconds
            self.busy_s += seconds
            self._slice_s -= seconds
            process.busy_s += seconds
            process.queue[0].left_s -= seconds
            if process.queue[0].left_s <= 0:
                process.queue.popleft()
                process.finished += 1
                return


class LoadMeter:
    """The load of a device as NVML reports it to one reader."""

    def __init__(self, device: Device) -> None:
        self._device = device
        self._samples = deque([(-SAMPLE_S, 0.0)])

    def read_percent(self) -> int:
        """The load since the latest reading that is at least SAMPLE_S old."""
        now, busy_s, samples = self._device.now, self._device.busy_s, self._samples
        samples.append((now, busy_s))
        while now - samples[1][0] >= SAMPLE_S:
            samples.popleft()
        return min(100, round(100 * (busy_s - samples[0][1]) / (now - samples[0][0])))
