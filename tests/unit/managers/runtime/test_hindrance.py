"""Why nodes get no jobs, as nodes of version 0.1.0 write it too."""

import pytest

from managers.cluster.sightings import TWIN
from managers.runtime.hindrance import Hindrance, hindrance_of


@pytest.mark.parametrize(
    ("unfit", "kind"),
    [
        ("paused for its owner until 2026-01-31 18:00 UTC", Hindrance.PAUSED),
        ("its machine is being taken away", Hindrance.TAKEN_AWAY),
        ("disk: 1.0 GB are free, node.disk_floor_gb wants 2: free some space", Hindrance.DISK),
        ("memory: 1.0 of 64.0 GB are free", Hindrance.MEMORY),
        ("two processes run with its key, because its data folder was copied: stop one of them", Hindrance.TWIN),
        ("speaks protocol 1, but the oldest supported version is 2: update it", Hindrance.PROTOCOL),
        ("plays by other rules (0123456789ab, but this node's rules are ba9876543210): update it", Hindrance.RULES),
        (TWIN, Hindrance.TWIN),
        ("silent for 40 s", None),
        ("", None),
    ],
)
def test_a_reason_is_known_by_its_beginning(unfit: str, kind: Hindrance | None):
    assert hindrance_of(unfit) is kind
