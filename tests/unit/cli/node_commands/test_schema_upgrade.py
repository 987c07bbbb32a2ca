"""`ringrift upgrade` finalizes the cluster that the user means, and only if all members are ready."""

import json
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from managers.machine.node_folder import NodeFolder
from managers.state.commands import decode
from managers.state.schema import SCHEMA_NEWEST
from p2p.membership.upgrade_status import build_finalize_response, build_upgrade_status
from tests.support.builders.cluster_state import StateBuilder
from tests.unit.cli.harness import DOWN, URL, squeeze

FINALIZE = "/admin/upgrade/finalize"


class StoredState(StateBuilder):
    async def propose(self, command, _timeout_s):
        return self.send(decode(command))


@pytest.fixture(autouse=True)
def stored(stub, tmp_path):
    cluster = StoredState(schema=1)
    cluster.join("a")
    NodeFolder(tmp_path).log.mkdir()
    stub("p2p.node.data_folder.open_stopped_node_state", nullcontext(cluster))
    return cluster


def test_a_stopped_node_is_finalized_once_and_only_if_offline_members_are_ignored(cli, stored):
    stored.join("b")
    lines = squeeze(cli("upgrade status").stdout)
    assert lines[:2] == ["a ready", "b offline"]
    assert "cannot be finalized yet" in lines[2]
    cli("upgrade finalize", 2)
    assert stored.state.schema_version == 1

    assert json.loads(cli("upgrade finalize --ignore-offline --json").stdout)["ignored"] == ["b"]
    assert stored.state.schema_version == SCHEMA_NEWEST
    assert "nothing was changed" in cli("upgrade finalize").stdout


def test_a_refused_command_is_not_reported_as_finalized(cli, stub):
    stub("p2p.cli.commands.loop.commit_command_offline", SimpleNamespace(accepted=False, reason="too early"))
    assert "not finalized: too early" in cli("upgrade finalize", 2).stderr


@pytest.mark.parametrize(
    ("option", "variable", "health", "asks_node"),
    [
        (f"--url {URL}", "", DOWN, True),
        ("", URL, DOWN, True),
        ("", "", {}, True),
        ("--data-dir typo", "", DOWN, True),
        ("--data-dir .", URL, DOWN, False),
    ],
)
def test_the_folder_is_left_alone_if_a_node_is_meant(
    cli, node, stored, monkeypatch, option, variable, health, asks_node
):
    monkeypatch.setenv("RINGRIFT_P2P_URL", variable)
    node.responses = {"GET /health": health, f"POST {FINALIZE}": build_finalize_response(changed=True)}
    cli(f"upgrade finalize {option}")
    assert node.bodies == ({FINALIZE: {"ignore_offline": False}} if asks_node else {})
    assert (stored.state.schema_version == 1) is asks_node


def test_a_running_node_reports_its_own_schema(cli, node):
    node.responses["GET /upgrade"] = build_upgrade_status(2, {})
    assert json.loads(cli(f"upgrade status --json --url {URL}").stdout)["schema_version"] == 2
