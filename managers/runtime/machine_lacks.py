"""MachineLacks: detects what slows this machine down, each cause with the figure that proves it.

The node checks this itself, because only it knows when a condition began; other nodes just forward its messages.
"""

from collections.abc import Iterable, Iterator
from typing import Annotated

from pydantic import Field

from managers.runtime.gpu_probe import Gpu
from managers.state.line import Line
from managers.state.record import StateRecord
from ringrift_core.slowdown import Slowdown

STOPPED_SHARE = 0.1  # of the time in which a quota stops jobs: anything less may be just the node's own work
HOT_SHARE = 0.1  # of the time in which heat slows the processor


class Lack(StateRecord):
    """Something that a machine lacks."""

    kind: Annotated[
        str, Field(max_length=40)
    ]  # heat, quota, disk, memory, network, gpu, or one that only newer nodes know
    text: Line
    value: float | None = None  # the figure: degrees Celsius, a share of the time, or free bytes
    for_s: Annotated[float, Field(ge=0, le=1e9)] = 0.0  # how long it has lasted


class MachineLacks:
    """Remembers since when each kind of lack lasts; `now` is monotonic seconds."""

    def __init__(self) -> None:
        self._began: dict[str, float] = {}

    def with_durations(self, found: Iterable[Lack], now: float) -> tuple[Lack, ...]:
        """The lacks that were found now, with the time that each kind has lasted."""
        lacks = tuple(found)
        self._began = {lack.kind: self._began.get(lack.kind, now) for lack in lacks}
        return tuple(lack.model_copy(update={"for_s": now - self._began[lack.kind]}) for lack in lacks)


def slowdowns(slowdown: Slowdown, gpus: Iterable[Gpu]) -> Iterator[Lack]:
    """What slows the processor and the GPUs down. Pure."""
    for gpu in gpus:
        if gpu.slowed_by_heat:
            degrees = "overheating" if gpu.celsius is None else f"at {gpu.celsius} °C"
            text = f"GPU {gpu.index} is {degrees} and is being throttled: clean its fans, or improve the airflow"
            yield Lack(kind="heat", text=text, value=gpu.celsius)
    if slowdown.hot_share is not None and slowdown.hot_share >= HOT_SHARE:
        percent = f"{slowdown.hot_share:.0%}"
        text = (
            f"the CPU was thermally throttled for {percent} of the last 30 seconds: clean its fans, or improve "
            "the airflow"
        )
        yield Lack(kind="heat", text=text, value=slowdown.hot_share)
    if slowdown.stopped_share is not None and slowdown.stopped_share >= STOPPED_SHARE:
        cores = slowdown.quota_cores or 0.0
        text = (
            f"its CPU quota of {cores:g} cores throttled its jobs for {slowdown.stopped_share:.0%} of the time: "
            f"raise the quota, or set node.cores to {max(1, int(cores) - 1)}"
        )
        yield Lack(kind="quota", text=text, value=slowdown.stopped_share)
