"""Probes find what is there: folders, files, ports, processes, peers."""

import asyncio
import fcntl
import json
import os
import socket
import stat
from datetime import UTC, datetime
from email.utils import format_datetime
from pathlib import Path

import pytest
from aiohttp import StreamReader

from managers.log.disk import LOCK, DiskFolder
from managers.log.durable_log import DurableLog
from managers.machine.gpu_probe import Gpu, GpuProbe, GpuSnapshot
from managers.machine.gpu_problems import GpuInventory
from managers.machine.node_folder import NodeFolder
from managers.machine.resource_monitor import ResourceSnapshot
from managers.report.node_status import build_node_status
from managers.runtime.condition import Severity
from managers.state.commands import CommandEnvelope, Join, encode
from p2p.consensus.nonvoter.state_backup import write_state_copy
from p2p.consensus.raft.log_store import RaftStore
from p2p.doctor.__main__ import probe_data_folder, probe_libraries
from p2p.doctor.diagnose import run_checks
from p2p.doctor.facts import (
    ClockFacts,
    CpuCoreFacts,
    DataFolderFacts,
    DoctorFacts,
    GpuFacts,
    LibraryFacts,
    ListenHostAndTlsFacts,
    MemoryFacts,
    OpenFileLimitFacts,
    PeerFacts,
    PortFacts,
    SettingsFacts,
)
from p2p.doctor.machine_probe import (
    _probe_in_subprocess,
    is_clock_synchronised,
    probe_disk,
    probe_folder,
    probe_gpus,
    probe_memory,
    probe_open_file_limit,
)
from p2p.doctor.node_checks import check_state_log
from p2p.doctor.node_probes import (
    adopt_running_node_settings,
    extract_status_facts,
    is_folder_locked,
    probe_host_and_tls,
    probe_ports,
    probe_running_node,
    probe_tokens,
)
from p2p.doctor.peer_probe import probe_peer_health, probe_peers
from p2p.node.data_folder import open_stopped_node_state
from p2p.transport.client.http_client import HttpClient
from p2p.transport.tls.contexts import create_client_context
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import StateBuilder, single_node
from tests.support.nodes.recorded_node import RecordedNode
from tests.support.system.certificates import write_certificate
from tests.support.system.waiting import DEADLINE_S
from tests.unit.managers.fake_nvml import FakeNvml
from tests.unit.managers.report.test_node_status import sight

NOW = 1_700_000_000.25


def settings(folder: Path, **node: object) -> Settings:
    return Settings(node=NodeSettings.model_validate({"data_dir": folder, "node_id": "here", **node}))


def script(folder: Path, text: str) -> str:
    path = folder / "nvidia-smi"
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return str(path)


def test_a_small_file_is_timed_and_leaves_nothing(tmp_path: Path):
    times = iter((1.0, 1.25))
    found = probe_disk(tmp_path, 2.0, lambda: next(times))
    assert (found.exists, found.sync_ms, found.write_trouble, found.floor_bytes) == (True, 250.0, "", 2 * 10**9)
    assert list(tmp_path.iterdir()) == []


def test_a_folder_that_is_not_there_is_not_made(tmp_path: Path):
    found = probe_disk(tmp_path / "a" / "b", 0.0)
    assert (found.exists, found.sync_ms, found.write_trouble) == (False, None, "")
    assert list(tmp_path.iterdir()) == []


def test_a_disk_that_refuses_is_said(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    def refuse(*_words: object) -> int:
        raise OSError(30, os.strerror(30))

    monkeypatch.setattr(os, "fsync", refuse)
    assert "Read-only file system" in probe_disk(tmp_path, 0.0).write_trouble
    assert list(tmp_path.iterdir()) == []


def test_a_file_in_place_of_the_folder_is_said(tmp_path: Path):
    (tmp_path / "file").touch()
    assert "is not a folder" in probe_disk(tmp_path / "file" / "node", 0.0).write_trouble


def test_a_container_with_less_memory_counts(tmp_path: Path):
    group = tmp_path / "sys/fs/cgroup"
    group.mkdir(parents=True)
    (group / "memory.max").write_text("1000000\n")
    (group / "memory.current").write_text("400000\n")
    found = probe_memory(None, tmp_path)
    assert (found.total_bytes, found.free_bytes, found.limited) == (1_000_000, 600_000, True)
    (group / "memory.max").write_text("max\n")
    assert not probe_memory("too little", tmp_path).limited
    assert probe_memory("too little", tmp_path).refusal == "too little"


def test_limits_and_clock_can_be_asked():
    assert 0 < probe_open_file_limit().soft <= probe_open_file_limit().hard
    assert is_clock_synchronised() in {True, False, None}


def test_the_driver_is_asked_where_there_is_one(tmp_path: Path):
    assert probe_gpus(tmp_path, "no-such-command") == GpuFacts()
    command = script(tmp_path, "echo 'NVIDIA H100, 81559 MiB, 550.1'")
    assert probe_gpus(tmp_path, command).devices == ("NVIDIA H100, 81559 MiB, 550.1",)
    command = script(tmp_path, "echo 'Failed to initialize NVML: Driver/library version mismatch'; exit 18")
    assert "version mismatch" in probe_gpus(tmp_path, command).trouble


def test_a_gpu_that_the_node_had_before_is_missed(tmp_path: Path):
    NodeFolder(tmp_path).known_gpus.parent.mkdir()
    GpuInventory(NodeFolder(tmp_path).known_gpus, None).update_and_find_missing([Gpu(0, "H100", "GPU-aaaaaaaa-1")], 1.0)
    before = NodeFolder(tmp_path).known_gpus.read_bytes()
    found = probe_gpus(tmp_path, "no-such-command", GpuProbe(lambda: 0.0, nvml=FakeNvml()))
    assert found.cause.startswith("a GPU of this machine disappeared: H100 (GPU-aaaaaaaa); check dmesg")
    assert NodeFolder(tmp_path).known_gpus.read_bytes() == before, "the doctor changes nothing"


def test_a_process_finds_what_jobs_would_find():
    found = probe_libraries()
    assert (found.trouble, found.numba_trouble, found.torch_trouble) == ("", "", "")
    assert found.torch is not None
    assert len(found.rules_digest) == 64


def test_a_process_that_dies_costs_its_facts_only():
    found = _probe_in_subprocess(LibraryFacts(python=(3, 14, 0), ringrift="x"), ["folder"])
    assert "IndexError" in found.trouble


def test_a_folder_of_a_node_is_read_and_not_changed(tmp_path: Path):
    async def use() -> None:
        async with open_stopped_node_state(settings(tmp_path)):
            assert is_folder_locked(NodeFolder(tmp_path).log)

    assert not is_folder_locked(NodeFolder(tmp_path).log)
    asyncio.run(use())
    before = {path: path.stat().st_mtime_ns for path in tmp_path.rglob("*")}
    found = probe_folder(tmp_path, held=False)
    assert (found.used, found.records, found.log_trouble, found.trouble) == (True, 0, "", "")
    assert {path: path.stat().st_mtime_ns for path in tmp_path.rglob("*")} == before


@pytest.mark.parametrize("kind", ["log", "voter", "copy"])
def test_a_member_that_has_written_what_is_not_true_is_named(tmp_path: Path, kind: str):
    """Versions before this one have let it into the state."""
    cluster, paths = StateBuilder(), NodeFolder(tmp_path)
    join = Join(node="w", session=1, cores=1 << 60)
    cluster.do(join)
    dump = cluster.machine.dump(cluster.state)
    paths.log.mkdir()
    if kind == "copy":
        write_state_copy(paths.state_copy, 7, dump, ("v",))
    elif kind == "voter":
        store = RaftStore(DiskFolder(paths.group))
        store.open()
        store.bootstrap_group(7, dump, ("v",))
        store.close()
    else:
        log = DurableLog(DiskFolder(paths.log))
        log.recover()
        log.append([encode(CommandEnvelope(client="w/1/X", sequence=1, at=1.0, body=join))])
        log.close()
    found = probe_data_folder(tmp_path, held=False)
    assert found.untrue == {"w": "cores is beyond 4,096"}
    result = check_state_log(found)
    assert (result.severity, "ringrift nodes remove w" in result.remedy) == (Severity.WARNING, True)


def test_a_damaged_log_and_a_damaged_net_are_found(tmp_path: Path):
    paths = NodeFolder(tmp_path)
    for made in (paths.log, paths.models):
        made.mkdir(parents=True)
    (paths.log / "log-00000000000000000005").write_bytes(b"what is this")
    (paths.models / "canonical_hex8_2p.pth").write_bytes(b"no net")
    found = probe_data_folder(tmp_path, held=False)
    assert "no log file contains record 1" in found.log_trouble
    assert any(fault.severity is Severity.CRITICAL and "canonical_hex8_2p" in fault.message for fault in found.faults)


def test_what_passes_while_a_node_works_is_no_fault(tmp_path: Path):
    models = NodeFolder(tmp_path).models
    models.mkdir(parents=True)
    (models / ".tmp-1").touch()
    assert [fault.severity for fault in probe_data_folder(tmp_path, held=False).faults] == [Severity.WARNING]
    assert probe_data_folder(tmp_path, held=True).faults == ()


def test_a_lock_that_another_has_is_seen(tmp_path: Path):
    lock = tmp_path / LOCK
    handle = os.open(lock, os.O_RDWR | os.O_CREAT, 0o644)
    assert not is_folder_locked(tmp_path)
    fcntl.flock(handle, fcntl.LOCK_EX)
    assert is_folder_locked(tmp_path)
    os.close(handle)
    assert not is_folder_locked(tmp_path)


def test_a_node_that_does_not_say_where_it_listens_is_in_trouble(tmp_path: Path):
    found, apart_s = probe_running_node(tmp_path)
    assert "has not published its address" in found.trouble
    assert apart_s is None


def test_what_gpus_do_is_read_from_the_status_of_the_node():
    devices = GpuSnapshot((Gpu(0, "H100", "GPU-0", 80 * 10**9, 20 * 10**9, 37.0), Gpu(1, "MIG 1g")))
    found = build_node_status(sight(single_node(), resources=ResourceSnapshot(1, 2, 3, 4, 0.0, 0, 0, gpus=devices)))
    told = extract_status_facts(json.loads(found.model_dump_json()))
    words = (
        "GPU 0 H100: 37 % busy, 60.0 of 80.0 GB in use, no job",
        "GPU 1 MIG 1g: load unknown, memory unknown, no job",
    )
    assert told == {"gpus": {found.node_id: words}, "gpu_conditions": (), "settings_conflicts": {}}
    assert extract_status_facts({"waits_for": "for peers"}) == {}


def test_ports_are_free_taken_or_ours(tmp_path: Path):
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen(1)
        port = listener.getsockname()[1]
        wanted = settings(tmp_path, metrics_port=port, health_port=0)

        def state(pid: int | None) -> tuple[str, str]:
            found = {it.setting: it for it in probe_ports(wanted, pid)}
            return found["node.metrics_port"].state, found["node.metrics_port"].by

        assert state(None)[0] == "taken"
        assert f"process {os.getpid()}" in state(None)[1]
        assert state(os.getpid()) == ("ours", "")
    assert state(None) == ("free", "")


def test_tokens_come_from_variables_and_never_show(tmp_path: Path):
    found = probe_tokens(settings(tmp_path), {"RINGRIFT_ADMIN_TOKEN": "sixteen letters."})
    assert [(it.name, it.source, it.chars) for it in found] == [
        ("admin", "RINGRIFT_ADMIN_TOKEN", 16), ("cluster", "", 0),
    ]  # fmt: skip
    assert "sixteen" not in repr(found)


def test_a_token_file_is_looked_at(tmp_path: Path):
    path = tmp_path / "admin.token"
    wanted = settings(tmp_path, admin_token_file=path)
    assert "no such file" in probe_tokens(wanted, {})[0].trouble.lower()
    path.write_text("sixteen letters.\n")
    path.chmod(0o644)
    assert (probe_tokens(wanted, {})[0].chars, probe_tokens(wanted, {})[0].readable_by_others) == (16, True)
    path.chmod(stat.S_IRUSR)
    assert not probe_tokens(wanted, {})[0].readable_by_others


def test_without_a_certificate_it_is_plain_http(tmp_path: Path):
    assert probe_host_and_tls(settings(tmp_path)) == ListenHostAndTlsFacts(host="127.0.0.1")


def test_a_certificate_that_cannot_be_used_is_said(tmp_path: Path):
    wanted = settings(tmp_path, tls_cert=tmp_path / "cert.pem", tls_key=tmp_path / "key.pem")
    assert "No such file" in probe_host_and_tls(wanted).tls_trouble
    for name in ("cert.pem", "key.pem"):
        (tmp_path / name).write_text("no PEM")
    assert "cannot be used" in probe_host_and_tls(wanted).tls_trouble


def test_a_peer_that_answers_is_found_with_its_time():
    with RecordedNode({"GET /health": {"status": "halted"}}) as node:
        address = node.url.removeprefix("http://")
        (found,) = probe_peers([address, address], lambda: datetime.now(UTC).timestamp())
        assert (found.connects, found.health, found.trouble) == (True, "halted", "")
        assert found.ahead_s is not None
        assert abs(found.ahead_s) < DEADLINE_S
        node.responses = {"GET /health": b"<html>"}
        (found,) = probe_peers([address], lambda: NOW)
        assert "not a valid RingRift response" in found.trouble
    (found,) = probe_peers([address], lambda: NOW)
    assert (found.connects, found.trouble) == (False, "Connection refused")
    assert [it.trouble for it in probe_peers(["[::1", "x:99999"], lambda: NOW)] == [
        "it is not in the form HOST:PORT"
    ] * 2


def test_a_peer_behind_tls_that_does_not_fit_is_told_so(tmp_path: Path):
    files = write_certificate(tmp_path, "127.0.0.1")
    with RecordedNode({"GET /health": {"status": "ok"}}, tls=files) as node:
        address = node.url.removeprefix("https://")
        (found,) = probe_peers([address], lambda: NOW, tls=create_client_context())
        assert (found.connects, "certificate is not trusted" in found.trouble) == (True, True)
        (found,) = probe_peers([address], lambda: NOW, tls=create_client_context(files[0]))
        assert (found.health, found.trouble) == ("ok", "")
        (found,) = probe_peers([address], lambda: NOW)
        assert (found.connects, "it may expect https" in found.trouble) == (True, True)
    with RecordedNode({"GET /health": {"error": {"message": "this port expects https"}}}) as node:
        (found,) = probe_peers([node.url.removeprefix("http://")], lambda: NOW)
        assert found.trouble == "this port expects https"
        (found,) = probe_peers([node.url.removeprefix("http://")], lambda: NOW, tls=create_client_context())
        assert (found.connects, "it does not use TLS" in found.trouble) == (True, True)


def test_a_node_that_works_is_judged_by_the_settings_that_it_works_with(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    given = settings(tmp_path, port=4711, host="0.0.0.0", peers=("a:1",), admin_token_file=Path("admin.token"))
    answers: list[object] = [{"settings": given.model_dump(mode="json")}, {"settings": {"node": {"port": "x"}}}, {}]

    def fetch(*_words: object, **_more: object) -> bytes:
        return json.dumps(answers.pop(0)).encode()

    monkeypatch.setattr("p2p.doctor.node_probes.fetch_blocking", fetch)
    said = settings(tmp_path)
    found = adopt_running_node_settings(said, tmp_path, os.getpid()).node
    assert (found.port, found.host, found.admin_token_file) == (4711, "0.0.0.0", Path.cwd() / "admin.token")
    assert [adopt_running_node_settings(said, tmp_path, os.getpid()) for _ in range(2)] == [said, said]


def test_a_clock_that_is_ahead_is_measured(monkeypatch: pytest.MonkeyPatch):
    ahead = format_datetime(datetime.fromtimestamp(int(NOW) + 90, UTC), usegmt=True)

    async def ask() -> PeerFacts:
        async with HttpClient() as http:
            return await probe_peer_health(http, node.url.removeprefix("http://"), lambda: NOW)

    with RecordedNode({"GET /health": {"status": "ok"}}) as node:
        monkeypatch.setattr("http.server.BaseHTTPRequestHandler.date_time_string", lambda *_words: ahead)
        assert asyncio.run(ask()).ahead_s == 90.25


def test_every_check_is_in_the_report(tmp_path: Path):
    facts = DoctorFacts(
        settings=SettingsFacts(),
        clock=ClockFacts(),
        disk=probe_disk(tmp_path, 0.0),
        cores=CpuCoreFacts(usable=2),
        memory=MemoryFacts(total_bytes=2, free_bytes=2),
        files=OpenFileLimitFacts(soft=4096, hard=4096),
        learner=LibraryFacts(python=(3, 14, 0), ringrift="0.1.0"),
        gpus=GpuFacts(),
        listening=ListenHostAndTlsFacts(host="127.0.0.1"),
        folder=DataFolderFacts(used=False),
        ports=(PortFacts(setting="node.port", host="127.0.0.1", port=8770, state="free"),),
        tokens=probe_tokens(settings(tmp_path), {}),
        peers=(PeerFacts(address="gpu-2:8770"),),
    )
    found = run_checks(facts)
    names = [it.subject for it in found]
    assert len(names) == len(set(names))
    assert {it.subject for it in found if it.severity is Severity.CRITICAL} == {"torch", "kernels", "peer gpu-2:8770"}
    assert {
        "settings",
        "python",
        "gpu",
        "clock",
        "cores",
        "memory",
        "open files",
        "disk",
        "log",
        "models",
        "admin token",
    } <= set(names)


def test_a_response_that_arrives_in_parts_is_read_whole(monkeypatch: pytest.MonkeyPatch):
    async def probe() -> PeerFacts:
        async with HttpClient() as http:
            return await probe_peer_health(http, node.url.removeprefix("http://"), lambda: NOW)

    read = StreamReader.read
    monkeypatch.setattr(StreamReader, "read", lambda stream, size: read(stream, min(size, 5)))
    with RecordedNode({"GET /health": {"status": "ok"}}) as node:
        assert asyncio.run(probe()).health == "ok"
