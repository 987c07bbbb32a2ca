"""Why nodes get no jobs, as nodes of version 0.1.0 write it too."""

import pytest

from managers.cluster.heartbeat_table import DUPLICATE_NODE
from managers.runtime.unschedulable_reasons import (
    DISK_PRESSURE,
    DUPLICATE_KEY,
    MEMORY_PRESSURE,
    PAUSED,
    PREEMPTED,
    RULES_DIFFER,
    infer_reason_code,
)


@pytest.mark.parametrize(
    ("unfit", "kind"),
    [
        ("paused for its owner until 2026-01-31 18:00 UTC", PAUSED),
        ("its machine is being taken away", PREEMPTED),
        ("disk: 1.0 GB are free, node.disk_floor_gb wants 2: free some space", DISK_PRESSURE),
        ("memory: 1.0 of 64.0 GB are free", MEMORY_PRESSURE),
        ("two processes run with its key, because its data folder was copied: stop one of them", DUPLICATE_KEY),
        ("plays by other rules (0123456789ab, but this node's rules are ba9876543210): update it", RULES_DIFFER),
        (DUPLICATE_NODE.summary, DUPLICATE_KEY),
        ("silent for 40 s", ""),
        ("", ""),
    ],
)
def test_a_reason_is_known_by_its_beginning(unfit: str, kind: str):
    assert infer_reason_code("", unfit) == kind
    assert infer_reason_code(PAUSED, unfit) == PAUSED, "the text counts only if no reason was sent"
