"""`ringrift daemons` starts only the daemons of a group that are down."""

import json

import pytest

from tests.unit.cli.harness import squeeze

STOPPED = {"state": "stopped", "critical": False, "stalled": False, "restarts": 0, "last_error": ""}
DAEMONS = {
    "SHARD_SYNC": STOPPED,
    "MODEL_SYNC": STOPPED | {"state": "running"},
    "DISPATCHER": STOPPED,
    "BACKUP": STOPPED,
}


@pytest.fixture(autouse=True)
def _serve_daemons(node):
    node.responses = {f"POST /admin/daemons/{name}/start": {"name": name} for name in DAEMONS}
    node.responses["GET /admin/daemons"] = {"daemons": DAEMONS}


@pytest.mark.parametrize(
    ("options", "group"),
    [
        ("--sync", ["SHARD_SYNC", "MODEL_SYNC"]),
        ("--training-only", ["DISPATCHER"]),
        ("--all", list(DAEMONS)),
        ("--all --sync --training-only", list(DAEMONS)),
    ],
)
def test_a_group_is_started_and_shown(cli, node, options, group):
    rows = squeeze(cli(f"daemons {options}").stdout)[1:]
    assert [row.split()[0] for row in rows] == group
    assert list(node.bodies) == [f"/admin/daemons/{name}/start" for name in group if name != "MODEL_SYNC"]
    assert "omit the name" in cli(f"daemons BACKUP stop {options}", 2).stderr


def test_json_is_the_response_of_the_node(cli):
    assert json.loads(cli("daemons --json").stdout) == {"daemons": DAEMONS}
    assert json.loads(cli("daemons BACKUP start --json").stdout) == {"name": "BACKUP"}


def test_an_impossible_name_is_not_sent(cli, node):
    cli("daemons DÄMON start", 2)
    cli(f"daemons {'A' * 1000} start", 2)
    assert node.requests == []
