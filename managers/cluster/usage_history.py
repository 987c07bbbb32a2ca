"""How much of its CPU, memory, disk and GPUs each machine uses over time; pure.

The leader records what heartbeats carry anyway: four bytes per machine and minute, 6 MB for 1,000 machines.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence

from managers.cluster.hardware_reports import GpuReport, NodeResources
from managers.cluster.usage_records import POINTS_MAX, RESOURCES, MachineUsage, UsageSample, UsageSeries
from managers.machine.node_store import ResourceSample
from ringrift_core.units import MINUTE_S

WIDTH = len(RESOURCES)  # bytes of a packed sample
MINUTES_KEPT = 24 * 60
UNKNOWN = 255  # the byte for a percentage that was not measured
GAP = bytes([UNKNOWN]) * WIDTH
CLUSTER = ""  # the name of the series with the mean of all machines

Timeline = Sequence[tuple[float, bytes]]  # unix seconds and a packed sample, the oldest first


class UsageHistory:
    """The last day of each member, with the latest measurement of each minute."""

    def __init__(self) -> None:
        self._minute = 0  # the minute at which all series end
        self._series: dict[str, bytes] = {}

    def record(self, now: float, samples: Mapping[str, bytes], members: Collection[str]) -> None:
        """Record the packed samples of the nodes that are reporting; former members are forgotten."""
        minute = max(self._minute, int(now // MINUTE_S))

        # Extend every series to the present minute, then overwrite that minute with the new sample.
        padding = GAP * min(MINUTES_KEPT, minute - self._minute)
        series = {
            node: (packed + padding)[-WIDTH * MINUTES_KEPT :]
            for node, packed in self._series.items()
            if node in members or node == CLUSTER
        }
        latest = {**samples, CLUSTER: average_samples(samples.values())} if samples else {}
        for node, sample in latest.items():
            series[node] = series.get(node, GAP)[:-WIDTH] + sample
        self._minute = minute
        self._series = series

    def timeline(self, node: str, since: float) -> Timeline:
        """Return the samples of a node, or of CLUSTER, from the time `since` on."""
        packed = self._series.get(node, b"")
        first_minute = self._minute + 1 - len(packed) // WIDTH
        samples = (packed[offset : offset + WIDTH] for offset in range(0, len(packed), WIDTH))
        timeline = ((minute * MINUTE_S, sample) for minute, sample in enumerate(samples, first_minute))
        return [(at, sample) for at, sample in timeline if at >= since and sample != GAP]

    def recent_minutes(self, node: str, minutes: int) -> dict[str, list[int | None]]:
        """Return a value for each of the last minutes, by resource. Resources that were never measured are left out."""
        packed = self._series.get(node, b"")[-WIDTH * minutes :]
        columns = {name: packed[index::WIDTH] for index, name in enumerate(RESOURCES)}
        return {name: list(map(_decode_percent, column)) for name, column in columns.items() if column.strip(GAP)}


def pack_heartbeat_usage(resources: NodeResources, gpus: Iterable[GpuReport]) -> bytes:
    """Pack the usage that a heartbeat reports into a sample."""
    loads = [gpu.busy_percent for gpu in gpus if gpu.busy_percent is not None and not gpu.trouble]
    return _pack_sample(resources, resources, sum(loads) / len(loads) if loads else None)


def pack_stored_samples(samples: Iterable[ResourceSample], totals: NodeResources) -> Timeline:
    """Pack the samples that a node has stored about itself. `totals` supplies the size of its memory and disk."""
    return [(sample.at, _pack_sample(sample, totals, sample.gpu_busy_percent)) for sample in samples]


def unpack_sample(sample: bytes) -> MachineUsage:
    """Unpack a sample into percentages."""
    return MachineUsage(**dict(zip(RESOURCES, map(_decode_percent, sample), strict=True)))


def average_samples(samples: Iterable[bytes]) -> bytes:
    """Average packed samples per resource, ignoring unknown values."""
    packed = b"".join(samples)
    columns = (packed[index::WIDTH].replace(GAP[:1], b"") for index in range(WIDTH))
    return bytes(round(sum(column) / len(column)) if column else UNKNOWN for column in columns)


def downsample(timeline: Timeline) -> UsageSeries:
    """Average neighbouring samples until a chart can show them all."""
    if not timeline:
        return UsageSeries()
    span_s = timeline[-1][0] - timeline[0][0]
    step_s = MINUTE_S * (1 + int(span_s // (MINUTE_S * POINTS_MAX)))
    buckets = defaultdict[float, list[bytes]](list)
    for at, sample in timeline:
        buckets[at // step_s * step_s].append(sample)
    samples = (UsageSample(at=at, **dict(unpack_sample(average_samples(bucket)))) for at, bucket in buckets.items())
    return UsageSeries(samples=tuple(samples), step_s=step_s)


def _pack_sample(measured: NodeResources | ResourceSample, totals: NodeResources, gpu_percent: float | None) -> bytes:
    sizes = ((measured.memory_free_bytes, totals.memory_bytes), (measured.disk_free_bytes, totals.disk_bytes))
    used_percents = (100 * (1 - free / total) if total > 0 else None for free, total in sizes)
    percents = (measured.cpu_percent, *used_percents, gpu_percent)
    return bytes(UNKNOWN if percent is None else round(min(100, max(0, percent))) for percent in percents)


def _decode_percent(value: int) -> int | None:
    return None if value == UNKNOWN else value
