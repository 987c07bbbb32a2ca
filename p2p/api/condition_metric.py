"""The metric `ringrift_conditions`."""

from collections import Counter
from collections.abc import Iterable

from prometheus_client.core import GaugeMetricFamily

from managers.runtime.condition import Condition


def build_condition_gauge(conditions: Iterable[Condition]) -> GaugeMetricFamily:
    """Count conditions by type and severity. Both are enums, so no member can add a label value."""
    metric = GaugeMetricFamily(
        "ringrift_conditions",
        "Active conditions; `/health` has their messages and remedies.",
        labels=("type", "severity"),
    )
    counts = Counter((condition.type.value, condition.severity.value) for condition in conditions)
    for labels, count in sorted(counts.items()):
        metric.add_metric(labels, count)
    return metric
