"""The Prometheus metrics of conditions and duties, for nodes and for `serve`."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from prometheus_client.core import GaugeMetricFamily

from managers.runtime.condition import Condition
from managers.runtime.duties import DutyStatus

DUTY_GAUGES = (  # name, field, help
    ("last_success_timestamp_seconds", "last_success_at", "Unix time at which a duty last succeeded."),
    ("deadline_seconds", "deadline_s", "How long a duty's pending work may go without success or progress."),
    ("waiting_seconds", "waiting_s", "How much of a duty's deadline has passed."),
)


def build_condition_gauge(conditions: Iterable[Condition]) -> GaugeMetricFamily:
    """Count conditions by type and severity. Both are enums, so other members cannot create new label values."""
    metric = GaugeMetricFamily(
        "ringrift_conditions",
        "Active conditions; `/health` has their messages and remedies.",
        labels=("type", "severity"),
    )
    counts = Counter((condition.type.value, condition.severity.value) for condition in conditions)
    for labels, count in sorted(counts.items()):
        metric.add_metric(labels, count)
    return metric


def collect_duty_metrics(duties: Sequence[DutyStatus]) -> Iterator[GaugeMetricFamily]:
    """Yield the gauges of the duties. A duty that has not succeeded yet has no timestamp."""
    for name, field, description in DUTY_GAUGES:
        family = GaugeMetricFamily(f"ringrift_duty_{name}", description, labels=("duty", "game"))
        for duty in duties:
            if (value := getattr(duty, field)) is not None:
                family.add_metric([duty.name, duty.game], value)
        yield family
