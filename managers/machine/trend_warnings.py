"""Detects problems from a node's stored history: a disk that is filling up, refused calls from other nodes; pure."""

from collections.abc import Iterable, Iterator, Sequence
from statistics import median

from managers.machine.node_store import RefusedRequestCount, ResourceSample
from managers.runtime.condition import Condition, ConditionType, Severity
from ringrift_core.units import GB, HOUR_S

LOOK_BACK_S = 6 * 3600.0  # the disk forecast uses the samples of this period
SPAN_MIN_S = 3600.0  # the samples must span this long, because games and nets come and go by the hour
RECENT_S = 300.0  # the forecast ends when the disk has stopped filling for this long
RECENT_SHARE_MIN = 0.1  # a recent loss below this share of the trend counts as a stop
SOON_S = 24 * 3600.0  # a disk that fills up later is not reported
# A disk that fills up after more hours than this is only informational: a rented machine is often gone by then.
URGENT_H = 3.0
# Refusals of signed calls that a retry cannot fix, with what to do (docs/design/security.md)
CALLS = {
    "unknown_sender": "it does not recognize them: check whether its state is up to date (ringrift voters)",
    "other_cluster": "they belong to another cluster: correct their node.peers",
    "clock_off": "their clocks differ from its own: synchronize them (timedatectl set-ntp true)",
}
CALLS_MIN = 60  # this many refusals in an hour show that a node keeps calling


def find_disk_and_refusal_trends(
    samples: Sequence[ResourceSample], refusals: Iterable[RefusedRequestCount], floor_bytes: int, now: float
) -> Iterator[Condition]:
    """Yield the disk forecast and the frequent refusals. `samples` must be ordered, the oldest first."""
    if (forecast := forecast_disk_full(samples, floor_bytes)) is not None:
        yield forecast
    for refusal in refusals:
        is_recent = now - HOUR_S * refusal.hour < 2 * HOUR_S  # this hour or the previous one
        if is_recent and refusal.code in CALLS and refusal.count >= CALLS_MIN:
            yield Condition(
                type=ConditionType.NETWORK_DEGRADED,
                severity=Severity.INFO,
                message=f"it refused {refusal.count} calls from other nodes within an hour",
                remedy=CALLS[refusal.code],
                subject=refusal.code,
                value=refusal.count,
            )


def forecast_disk_full(samples: Sequence[ResourceSample], floor_bytes: int) -> Condition | None:
    """Return a condition if the free space will soon fall to `floor_bytes`. `samples` has the oldest first."""
    if len(samples) < 4 or samples[-1].at - samples[0].at < SPAN_MIN_S:
        return None

    # Compare the medians of the first and last quarter, because one fetched net or deleted shard is not a trend.
    quarter = len(samples) // 4
    first_quarter = samples[:quarter]
    last_quarter = samples[-quarter:]
    passed_s = median(sample.at for sample in last_quarter) - median(sample.at for sample in first_quarter)
    free_bytes = median(sample.disk_free_bytes for sample in last_quarter)
    loss_per_s = (median(sample.disk_free_bytes for sample in first_quarter) - free_bytes) / passed_s

    # The trend lags by hours, so the latest samples must bear it out.
    latest = samples[-1]
    earlier = next(sample for sample in reversed(samples) if latest.at - sample.at >= RECENT_S)
    recent_loss_per_s = (earlier.disk_free_bytes - latest.disk_free_bytes) / (latest.at - earlier.at)
    if recent_loss_per_s < RECENT_SHARE_MIN * loss_per_s:
        return None

    free_bytes = max(free_bytes, latest.disk_free_bytes)  # someone may have freed space
    left_bytes = free_bytes - floor_bytes
    if loss_per_s <= 0 or left_bytes <= 0 or left_bytes / loss_per_s > SOON_S:
        return None

    hours = left_bytes / loss_per_s / 3600
    text = (
        f"the disk has {free_bytes / GB:.0f} GB free and is losing {3600 * loss_per_s / GB:.1f} GB per hour: jobs will "
        f"run out of space in {hours:.0f} h"
    )
    return Condition(
        type=ConditionType.DISK_FILLING,
        severity=Severity.WARNING if hours < URGENT_H else Severity.INFO,
        message=text,
        remedy="free some space",
        value=free_bytes,
    )
