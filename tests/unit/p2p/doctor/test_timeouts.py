"""A check that timed out says so, and blames nothing that it has not seen."""

from managers.runtime.condition import Severity
from p2p.doctor import diagnose, machine_checks, machine_probe, node_checks, node_probes, peer_probe
from p2p.doctor.facts import GpuFacts, OpenFileLimitFacts, RunningNodeFacts, SettingsFacts
from p2p.transport.client.http_client import HttpClient
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RingriftError
from tests.support.nodes.recorded_node import RecordedNode


def test_a_slow_import_is_not_a_missing_package(tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text("import time; time.sleep(60)")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setattr(machine_probe, "CHILD_S", 0.1)
    learner, folder = machine_probe.probe_libraries(), machine_probe.probe_folder(tmp_path, held=False)
    results = [
        machine_checks.check_python(learner),
        machine_checks.check_torch(learner),
        machine_checks.check_numba_kernels(learner),
        machine_checks.check_torch_can_use_gpus(GpuFacts(driver=True, devices=("a GPU",)), learner),
        node_checks.check_state_log(folder),
        node_checks.check_model_files(folder),
    ]
    assert {(result.severity, result.message, result.remedy) for result in results} == {
        (Severity.WARNING, "could not be checked: the test process timed out after 0.1 s", machine_checks.RETRY)
    }


def test_a_peer_whose_cluster_could_not_be_checked_is_not_ok(monkeypatch):
    send = HttpClient.send_streaming

    async def send_only_health(http, method, address, target, **options):
        if target != "/health":
            raise TimeoutError
        return await send(http, method, address, target, **options)

    monkeypatch.setattr(HttpClient, "send_streaming", send_only_health)
    with RecordedNode({"GET /health": {"status": Severity.INFO}}) as node:
        (peer,) = peer_probe.probe_peers([node.url.removeprefix("http://")], float)
    result = node_checks.check_peer(peer.model_copy(update={"ahead_s": 0.0}))
    assert (result.severity, "timed out" in result.message) == (Severity.WARNING, True)


def test_a_sufficient_file_limit_does_not_read_like_a_warning():
    assert (
        machine_checks.check_open_file_limit(OpenFileLimitFacts(soft=20000, hard=20000)).message
        == "up to 20000 per process"
    )


def test_settings_that_a_running_node_did_not_send_in_time_are_not_ok(tmp_path, monkeypatch):
    def fetch(*_args, **_options):
        raise RingriftError("it has not responded within 5 s")

    monkeypatch.setattr(machine_probe, "CHILD_S", 0.01)
    monkeypatch.setattr(node_probes, "is_folder_locked", lambda _folder: True)
    monkeypatch.setattr(node_probes, "probe_running_node", lambda _folder: (RunningNodeFacts(pid=1), None))
    monkeypatch.setattr(node_probes, "fetch_blocking", fetch)
    settings = Settings(node=NodeSettings(data_dir=tmp_path, port=0, metrics_port=0, health_port=0))
    facts = diagnose.collect_facts(settings, SettingsFacts(), [], {}, float)
    assert "could not be checked: it has not responded within 5 s" in str(node_checks.check_settings(facts.settings))
