"""Detects problems from a node's stored history: a disk that is filling up, refused calls from other nodes; pure."""

from collections.abc import Iterable, Iterator, Sequence
from statistics import median

from managers.machine.node_store import HOUR_S, RefusedRequestCount, ResourceSample
from managers.runtime.condition import Condition, ConditionType, Severity

LOOK_BACK_S = 6 * 3600.0  # for samples
SPAN_MIN_S = 3600.0  # of samples: games and nets come and go by the hour
SOON_S = 24 * 3600.0  # a disk that fills up later is not reported
URGENT_H = 3.0  # a rented machine is often returned before a later time
GB = 1e9
# Refusals of signed calls that a retry cannot fix, with what to do (docs/design/security.md)
CALLS = {
    "unknown_sender": "it does not recognize them: check whether its state is up to date (ringrift-p2p voters)",
    "other_cluster": "they belong to another cluster: correct their node.peers",
    "clock_off": "their clocks differ from its own: synchronize them (timedatectl set-ntp true)",
}
CALLS_MIN = 60  # in an hour: a call a minute, so that something calls again and again


def find_disk_and_refusal_trends(
    samples: Sequence[ResourceSample], refusals: Iterable[RefusedRequestCount], floor_bytes: int, now: float
) -> Iterator[Condition]:
    """The disk forecast and the frequent refusals; `samples` are the oldest first."""
    if (forecast := forecast_disk_full(samples, floor_bytes)) is not None:
        yield forecast
    for it in refusals:
        if it.code in CALLS and it.count >= CALLS_MIN and now - HOUR_S * it.hour < 2 * HOUR_S:
            yield Condition(
                type=ConditionType.NETWORK_DEGRADED,
                severity=Severity.INFO,
                message=f"it refused {it.count} calls from other nodes within an hour",
                remedy=CALLS[it.code],
                subject=it.code,
                value=it.count,
            )


def forecast_disk_full(samples: Sequence[ResourceSample], floor_bytes: int) -> Condition | None:
    """A condition if the disk will be full soon; `samples` are the oldest first, `floor_bytes` must stay free."""
    if len(samples) < 4 or samples[-1].at - samples[0].at < SPAN_MIN_S:
        return None
    quarter = len(samples) // 4  # medians, because a fetched net or a deleted shard is not a trend
    earlier = samples[:quarter]
    later = samples[-quarter:]
    passed_s = median(it.at for it in later) - median(it.at for it in earlier)
    free_bytes = median(it.disk_free_bytes for it in later)
    per_s = (median(it.disk_free_bytes for it in earlier) - free_bytes) / passed_s
    left_bytes = free_bytes - floor_bytes
    if per_s <= 0 or left_bytes <= 0 or left_bytes / per_s > SOON_S:
        return None
    hours = left_bytes / per_s / 3600
    text = (
        f"the disk has {free_bytes / GB:.0f} GB free and is losing {3600 * per_s / GB:.1f} GB per hour: jobs will "
        f"run out of space in {hours:.0f} h"
    )
    return Condition(
        type=ConditionType.DISK_FILLING,
        severity=Severity.WARNING if hours < URGENT_H else Severity.INFO,
        message=text,
        remedy="free some space",
        value=free_bytes,
    )
