"""What `ringrift-p2p up` refuses before it starts anything, and what it says at the end."""

import json
import socket
import subprocess
import sysconfig
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest
from cryptography import x509

from managers.machine.gpu_probe import Gpu, GpuProbe, GpuSnapshot
from managers.machine.node_folder import NodeFolder
from p2p.cli.node_commands.up import (
    describe_replaced_settings,
    ensure_certificate,
    ensure_cluster_token,
    find_unused_node_folders,
    list_usable_gpus,
    lock_cluster_folder,
    reject_custom_certificate,
    require_free_ports,
)
from p2p.cli.stored_node import load_stored_settings
from p2p.cli.views.ending import print_ending
from p2p.local_cluster.certificate import ensure_certificate_files
from p2p.local_cluster.launch_plan import NodeLaunchPlan, plan_nodes
from p2p.local_cluster.runner import LocalClusterResult
from p2p.local_cluster.status_snapshot import LocalClusterSnapshot
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.loading import load_settings
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.errors import RingriftError
from tests.support.builders.cluster_state import GAME, NODE, A, single_node
from tests.unit.cli.harness import write_file


def plans(folder: Path, port: int = 8770) -> tuple[NodeLaunchPlan, ...]:
    return plan_nodes(NodeSettings(data_dir=folder, port=port), 2, 2, many_hosts=False)


def test_every_port_that_is_taken_is_named(tmp_path: Path):
    with socket.create_server(("127.0.0.1", 0)) as one:
        port: int = one.getsockname()[1]
        for first in (port, port - 10):  # the first node's, the second node's
            with pytest.raises(RingriftError, match=rf"127\.0\.0\.1:{port} \(Address already in use\).*--port"):
                require_free_ports(plans(tmp_path, first))


def test_only_gpus_that_work_are_divided_among_the_nodes(monkeypatch):
    gpus = Gpu(0, uuid="GPU-a"), Gpu(1, uuid="GPU-b", trouble="lost"), Gpu(2)
    monkeypatch.setattr(GpuProbe, "look", lambda _: GpuSnapshot(gpus))
    assert list_usable_gpus() == ["GPU-a", "2"]


def test_a_folder_has_one_cluster_at_a_time(tmp_path: Path):
    refused = pytest.raises(RingriftError, match="a local cluster is already running there")
    with lock_cluster_folder(tmp_path), refused, lock_cluster_folder(tmp_path):
        pass
    with lock_cluster_folder(tmp_path):
        pass


def test_the_token_of_a_cluster_is_made_once_for_its_user_alone(tmp_path: Path):
    path = tmp_path / "cluster.token"
    ensure_cluster_token(path)
    token = path.read_text()
    ensure_cluster_token(path)
    assert path.read_text() == token
    assert (len(token.strip()) >= 32, path.stat().st_mode & 0o077) == (True, 0)


def test_the_certificate_of_a_cluster_is_made_once_for_every_size(tmp_path: Path):
    few, many = (plan_nodes(NodeSettings(data_dir=tmp_path), it, 2, many_hosts=True, tls=True) for it in (1, 64))
    assert few[0].tls is not None
    cert, key = few[0].tls
    ensure_certificate(few[0])
    made = cert.read_bytes()
    ensure_certificate(many[0])
    assert (cert.read_bytes(), key.stat().st_mode & 0o077) == (made, 0)
    names = x509.load_pem_x509_certificate(made).extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert {plan.host for plan in many} < {str(it) for it in names.get_values_for_type(x509.IPAddress)}


def test_nodes_of_a_larger_cluster_are_named(tmp_path: Path):
    for name in ("node-1", "node-2", "node-3", "other"):
        (tmp_path / name).mkdir()
    assert find_unused_node_folders(plans(tmp_path)) == ["node-3"]


def test_certificates_are_refused(tmp_path: Path):
    with pytest.raises(ConfigError, match="remove the setting and use --tls"):
        reject_custom_certificate(NodeSettings(tls_cert=tmp_path / "a", tls_key=tmp_path / "b"))


@pytest.mark.parametrize("folder_on_path", ["my venv", "another venv", "empty"])
def test_the_commands_of_the_ending_can_be_pasted_into_a_shell(tmp_path, monkeypatch, stub, capsys, folder_on_path):
    for folder, script in (("my venv", 'printf "%s\\n" "$@"'), ("another venv", "exit 1")):
        program = tmp_path / folder / "ringrift"
        program.parent.mkdir()
        program.write_text(f"#!/bin/sh\n{script}\n")
        program.chmod(0o755)
    monkeypatch.setattr(sysconfig, "get_path", lambda _name: tmp_path / "my venv")
    monkeypatch.setenv("PATH", str(tmp_path / folder_on_path))

    folder = tmp_path / "Ann's $nets" / "node-1"
    NodeFolder(folder).log.mkdir(parents=True)
    cluster = single_node()
    cluster.add_champion(A)
    stub("p2p.cli.stored_node.read_stored_state", (cluster.state, NODE))
    print_ending(load_stored_settings(folder))

    commands = [line for line in capsys.readouterr().out.splitlines() if line.startswith("  ") and "ringrift" in line]
    play, resume = (subprocess.check_output(["/bin/sh", "-c", line], text=True).splitlines() for line in commands)
    assert play == ["play", "--game", GAME, "--agents", f"human,{folder}/models/canonical_{GAME}.pth:64"]
    assert resume == ["up", "--data-dir", str(folder.parent), "--nodes", "1"]


def test_settings_of_the_file_that_up_replaces_are_named(tmp_path):
    file = tmp_path / "loop.yaml"
    file.write_text("node: {node_id: mine, cores: 2}")
    (note,) = describe_replaced_settings(load_settings(file, environment={}), file)
    assert note.endswith(": node.node_id")


@pytest.fixture
def clusters(stub):
    """The clusters that `up` has run; each ends after a minute with exit code 1."""
    stub("socket.create_server", SimpleNamespace(close=lambda: None))
    stub("ringrift_core.system.resources.usable_cores", 6)
    stub("ringrift_core.kernel_cache.can_cache", True)
    stub("ringrift_core.kernel_cache.is_compiled", False)
    stub("resource.getrusage", SimpleNamespace(ru_utime=30.0, ru_stime=4.0))
    return stub(
        "p2p.local_cluster.runner.run_cluster", LocalClusterResult(1, False, 60.0, LocalClusterSnapshot((), (), 60.0))
    )


def test_up_shares_the_cores_and_says_where_the_cluster_is(cli, clusters, tmp_path):
    Path("here/node-9").mkdir(parents=True)
    write_file(Path("loop.yaml"), "{node.node_id: mine, jobs.stop_seconds: 100}")
    result = cli("up --data-dir here --config loop.yaml --port 9000 --game hex8_3p --stay", 1)
    spec = clusters[0].spec
    assert [plan.cores for plan in spec.plans] == [2, 2, 2]
    assert 100 < spec.drain_s < 200
    assert (spec.trust, spec.kernels_log) == (None, tmp_path / "here/logs/kernels.log")
    assert not spec.stays, "a script must not wait for Ctrl-C"
    assert Path("here/cluster.token").exists()
    assert Path("here/logs").is_dir()

    dashboard, activity, duration = result.stdout.splitlines()
    assert "http://127.0.0.1:9000/dashboard" in dashboard
    assert activity.startswith("training hex8_3p on 3 nodes in")
    assert duration == "took 60 s", "only the summary that follows gives compute time"
    assert "node.node_id\nnote: node-9 is left over" in result.stderr


def test_up_with_tls_trusts_its_own_certificate_and_json_ends_with_the_result(cli, clusters):
    output = cli("up --nodes 1 --tls --json --set node.cores=1 --set seed=4", 1).stdout
    *_, hint, end = map(json.loads, output.splitlines())
    assert "SSL_CERT_FILE=" in hint["text"]
    assert (end["event"], end["code"], end["cpu_s"], end["files"]) == ("ended", 1, 34, {})
    spec = clusters[0].spec
    assert spec.trust is not None
    assert not spec.names_games
    assert {"node.cores=1", "seed=4"} <= set(spec.arguments["node-1"])


@pytest.mark.parametrize(
    ("has_jobs", "can_cache", "is_compiled"), [(False, True, False), (True, False, False), (True, True, True)]
)
def test_up_starts_no_compiler_whose_work_would_be_wasted(cli, stub, clusters, has_jobs, can_cache, is_compiled):
    stub("ringrift_core.kernel_cache.can_cache", can_cache)
    stub("ringrift_core.kernel_cache.is_compiled", is_compiled)
    cli(f"up --set node.disable_local_tasks={json.dumps(not has_jobs)}", 1)
    assert clusters[0].spec.kernels_log is None


def test_up_starts_nothing_with_a_foreign_certificate_or_a_taken_port(cli, stub, clusters):
    write_file(Path("loop.yaml"), "node: {tls_cert: a.pem, tls_key: a.key}")
    assert "use --tls" in cli("up --config loop.yaml", 2).stderr
    stub("socket.create_server", OSError("in use"))
    assert "cannot listen" in cli("up", 2).stderr
    assert clusters == []


@pytest.mark.parametrize("lost_file", ["cluster.pem", "cluster.key"])
def test_half_of_a_certificate_pair_is_replaced_by_a_valid_new_pair(tmp_path, lost_file):
    cert, key = write_file(tmp_path / "cluster.pem", "old"), write_file(tmp_path / "cluster.key", "old")
    (tmp_path / lost_file).unlink()
    now = datetime(2030, 6, 1, tzinfo=UTC)
    ensure_certificate_files(cert, key, now)
    certificate = x509.load_pem_x509_certificate(cert.read_bytes())
    assert certificate.not_valid_before_utc < now < now.replace(year=2031) < certificate.not_valid_after_utc
    assert "PRIVATE KEY" in key.read_text()
