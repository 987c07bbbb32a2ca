"""The doctor examines a running node by what it reports, and a new one by its settings."""

import json
import os
from types import SimpleNamespace

import pytest

from managers.runtime.condition import Condition, ConditionType
from p2p.doctor import diagnose, machine_probe, node_probes
from p2p.doctor.facts import (
    DataFolderFacts,
    DiskFacts,
    GpuFacts,
    LibraryFacts,
    PeerFacts,
    RunningNodeFacts,
    SettingsFacts,
)
from tests.support.builders.settings import build_settings
from tests.support.builders.statuses import PLAIN

NO_PORTS = {"port": 0, "metrics_port": 0, "health_port": 0}
TOKEN = "the-token-of-this-test"
CONFLICT = Condition(type=ConditionType.SETTINGS_CONFLICT, message="seeds differ", remedy="remove it")


class ExaminedNode:
    is_running = True
    folder = DataFolderFacts(used=False)

    def __init__(self, root):
        self.settings = build_settings(node={"data_dir": root, "peers": ("local:1",), **NO_PORTS})
        self.responses = {
            "/health": {"status": "ok", "reasons": ["slow"], "degraded": ["BACKUP"]},
            "/status": {},
            "/config": {"settings": {"node": {"node_id": "a", "peers": ["running:1"], **NO_PORTS}}},
        }

    def fetch(self, _folder, _method, path, **_):
        return json.dumps(self.responses[path])

    def probe_peers(self, addresses, _now_s, *, tls, token, explicit):
        assert (tls, token) == (None, TOKEN)
        return [PeerFacts(address=address, settings_conflict=",".join(explicit or ())) for address in addresses]

    def examine(self):
        environment = {"RINGRIFT_CLUSTER_AUTH_TOKEN": TOKEN}
        facts = diagnose.collect_facts(self.settings, SettingsFacts(), None, environment, float)
        return facts, {result.subject: result.message for result in diagnose.run_checks(facts)}


@pytest.fixture
def node(tmp_path, monkeypatch):
    node = ExaminedNode(tmp_path)
    disk = DiskFacts(folder="data", exists=True, free_bytes=1, floor_bytes=0)
    monkeypatch.setattr(node_probes, "is_folder_locked", lambda _: node.is_running)
    monkeypatch.setattr(node_probes, "read_socket_record", lambda _: SimpleNamespace(pid=os.getpid()))
    monkeypatch.setattr(node_probes, "fetch_blocking", node.fetch)
    monkeypatch.setattr(diagnose, "probe_peers", node.probe_peers)
    monkeypatch.setattr(machine_probe, "probe_disk", lambda *_: disk)
    monkeypatch.setattr(machine_probe, "probe_folder", lambda *_, **__: node.folder)
    monkeypatch.setattr(machine_probe, "probe_gpus", lambda _: GpuFacts())
    monkeypatch.setattr(machine_probe, "probe_libraries", lambda: LibraryFacts(python=(3, 14, 0), ringrift="1"))
    return node


def test_a_running_node_is_examined_with_its_own_settings_and_conditions(node):
    conditions = (CONFLICT, Condition(type=ConditionType.HALTED, message="halted"))
    status = PLAIN.model_copy(
        update={"node_id": "a", "cluster_id": "c", "clock_apart_s": 3.0, "conditions": conditions}
    )
    node.responses["/status"] = status.model_dump(mode="json")
    facts, messages = node.examine()
    assert facts.running == RunningNodeFacts(
        pid=os.getpid(),
        node_id="a",
        health="ok",
        reasons=("slow", "BACKUP"),
        cluster="c",
        settings_conflicts={"seeds differ": "remove it"},
    )
    assert (facts.listening.now, facts.clock.ahead_of_node_s, facts.slurm) == (True, 3, None)
    assert facts.peers == (PeerFacts(address="running:1"),)
    assert messages["cluster settings"] == "seeds differ"
    assert messages["tls"] == "none: plain HTTP"


@pytest.mark.parametrize(
    ("status", "name", "has_error"),
    [({"node": "a", "waits_for": "for peers"}, "a", False), ({}, "", True)],
)
def test_only_a_node_that_has_joined_is_expected_to_send_its_settings(node, status, name, has_error):
    node.responses |= {"/status": status, "/config": None}
    facts, _ = node.examine()
    assert (facts.running.node_id, facts.running.cluster, bool(facts.settings.running_error)) == (name, "", has_error)


def test_a_node_with_an_unreadable_status_is_examined_with_the_local_settings(node):
    node.responses["/status"] = []
    facts, messages = node.examine()
    assert "does not understand" in messages["node"]
    assert (facts.listening.now, facts.peers[0].address) == (False, "local:1")


@pytest.mark.parametrize("is_used", [False, True])
def test_a_new_folder_is_compared_with_its_peers(node, is_used):
    node.is_running = False
    node.folder = DataFolderFacts(used=is_used)
    _, messages = node.examine()
    assert ("cluster settings" in messages) != is_used
