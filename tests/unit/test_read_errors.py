"""A failed read never counts as "empty", "absent" or "damaged": nothing is deleted, replaced, forgotten or blamed."""

import asyncio
import errno
import os
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from managers.files.shard_table import ShardTable
from managers.machine.format_versions import check_and_record_versions
from managers.machine.node_folder import NodeFolder
from managers.state.cluster_state import ClusterState
from managers.state.ports import LaunchError
from p2p.consensus.nonvoter.state_backup import read_state_copy
from p2p.exchange.audits.blocklist import GuestGameBlocklist
from p2p.exchange.shard_reader import ShardReaderProcess
from p2p.exchange.transfer.download_installer import DownloadInstaller
from p2p.exchange.transfer.parallel_download import FetchError
from p2p.node.data_folder import has_raft_log, has_single_node_log
from p2p.transport.client.errors import NodeNotRunningError
from p2p.transport.client.unix_socket import fetch_blocking
from p2p.transport.socket_path import RECORD, socket_file_name, write_socket_record
from ringrift_core.audit.reader_messages import ShardCheckRequest
from ringrift_core.commands.verify.input_files import find_input_files
from ringrift_core.errors import StorageError
from ringrift_core.evaluation.matches.match_file import read_rating_exclusions
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.record_reader import read_records
from ringrift_core.jobs.spec import GauntletSpec
from ringrift_core.jobs.verification import verify_guest_gauntlet
from ringrift_core.registry.rollback_history import read_history
from ringrift_core.selfplay.shard_files import list_abandoned_files
from ringrift_core.selfplay.shard_index import ShardIndex
from ringrift_core.selfplay.unfinished_files import SUFFIX
from ringrift_core.selfplay.unfinished_games import claim_unfinished
from ringrift_core.storage import UnreadableError
from ringrift_core.training.run_files.run_folder import read_window_shard_digests
from tests.e2e.programs.exchange_cluster import run
from tests.support.builders.cluster_state import training
from tests.support.nodes.file_holder import GAME, advancing_clock, build_catalogue, write_fake_shard
from tests.support.system.cli_runner import run_cli
from tests.support.system.io_errors import unreadable

KEY = ConfigKey.parse(GAME)


@pytest.fixture
def folder(tmp_path: Path) -> NodeFolder:
    return NodeFolder(tmp_path)


@pytest.fixture
def manifest(folder: NodeFolder) -> Path:
    return folder.shards(GAME) / f"{write_fake_shard(folder.shards(GAME), b'games').stem}.json"


def write(path: Path, text: str = "") -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


@pytest.mark.parametrize("kind", ["manifest", "folder", "match"])
def test_an_unreadable_file_is_reported_and_offered_once_it_can_be_read(folder, manifest, kind):
    match = write(folder.results(GAME) / manifest.name, "games")
    path, catalogue = (
        {"manifest": manifest, "folder": manifest.parent, "match": match}[kind],
        build_catalogue(folder, advancing_clock()),
    )
    with unreadable(path, code=errno.EMFILE):
        assert [len(catalogue.scan_if_stale().refs) for _ in range(3)] == [1] * 3
        (condition,) = catalogue.disk_error_conditions("a")
    assert "Too many open files" in condition.message
    assert len(catalogue.scan_if_stale().refs) == 2
    assert not list(catalogue.disk_error_conditions("a"))


def test_games_are_counted_once_their_manifest_can_be_read(folder, manifest):
    index = ShardIndex(folder.shard_index)
    with unreadable(manifest):
        assert index.scan(manifest.parent).refused
    assert index.scan(manifest.parent).of(KEY).games == 2


@pytest.mark.parametrize("name", ["", "training-1/run", "training-1/run/window.json"])
def test_no_shard_is_deleted_while_a_training_window_is_unreadable(folder, manifest, name):
    write(folder.run("training-1") / "window.json")
    table = ShardTable(folder)
    with unreadable(folder.jobs / name):
        assert table.delete(table.list_shards_blocking()) == 0
    assert manifest.exists()
    assert "cannot be deleted" in table.io_errors[0]
    assert table.delete(table.list_shards_blocking())
    assert not table.io_errors


def test_a_training_run_with_an_unreadable_window_is_not_removed(tmp_path):
    async def test(world):
        job = world.mesh.cluster.job(world.mesh.cluster.enqueue(training()))
        window = write(world["n1"].folder.run(job.id) / "window.json")
        with unreadable(window), pytest.raises(LaunchError, match="cannot be read"):
            await world["n1"].exchange.inputs.fetch(job)
        assert window.exists()

    run(tmp_path, test, ("n1",))


def test_unreadable_unfinished_games_are_not_deleted(tmp_path):
    path = write(tmp_path / f"{GAME}-1{SUFFIX}")
    with unreadable(path):
        assert claim_unfinished(tmp_path, KEY, [], 0.0) is None
    assert path.exists()


def test_an_unreadable_shard_is_reported_but_not_quarantined(manifest):
    with unreadable(manifest):
        assert run_cli("shards", "check", "--quarantine", manifest.parent).returncode == 1
    assert manifest.exists()


def test_arrays_with_an_unreadable_manifest_are_not_leftovers(manifest):
    with unreadable(manifest, can_stat=False), pytest.raises(UnreadableError):
        list_abandoned_files(manifest.parent, 1e10)


def test_a_guest_is_not_accused_when_the_auditor_cannot_read(manifest):
    manifest.unlink()
    manifest.symlink_to(manifest)  # fails in the child process too, even for root

    async def audit():
        reader = ShardReaderProcess()
        try:
            await reader.query(ShardCheckRequest(shard=manifest.with_suffix(".npz"), replay=True))
        finally:
            await reader.close()

    with pytest.raises(UnreadableError):
        asyncio.run(audit())


def test_an_unreadable_list_of_withdrawn_guests_is_not_replaced(folder):
    node = SimpleNamespace(folder=folder, clock=lambda: 1.0, state=ClusterState())
    GuestGameBlocklist(node).set_withdrawal("guest.0000000a", "false games")
    with unreadable(folder.withdrawn):
        withdrawn = GuestGameBlocklist(node)
        withdrawn.set_withdrawal("guest.0000000b", "false games")
    withdrawn.set_withdrawal("guest.0000000c", "false games")
    assert GuestGameBlocklist(node).known.keys() == {"guest.0000000a", "guest.0000000b", "guest.0000000c"}


def test_a_check_does_not_pass_by_skipping_an_unreadable_folder(tmp_path):
    write(tmp_path / "a.json")
    with unreadable(write(tmp_path / "more" / "b.json").parent), pytest.raises(UnreadableError):
        find_input_files([tmp_path], (".json",))


def test_the_node_of_another_user_is_not_said_to_be_stopped(tmp_path):
    (tmp_path / RECORD).parent.mkdir(exist_ok=True)
    write_socket_record(tmp_path, tmp_path / socket_file_name(tmp_path))
    with (
        patch("socket.socket.connect", side_effect=PermissionError),
        pytest.raises(NodeNotRunningError, match="no permission"),
    ):
        fetch_blocking(tmp_path, "GET", "/status")


def test_a_gauntlet_that_cannot_be_read_is_not_refuted(folder):
    asked = GauntletSpec(
        kind="gauntlet", work=folder.root, game=GAME, candidate=folder.net("a" * 64), out=folder.results(GAME), seed=1
    )
    spec = SimpleNamespace(gauntlet=asked, result="0" * 16, verdict=None)
    with unreadable(folder.gauntlet(GAME, spec.result)), pytest.raises(UnreadableError):
        verify_guest_gauntlet(spec, pytest.fail, lambda: False)


@pytest.mark.parametrize(
    ("name", "read"),
    [
        ("raft", has_single_node_log),
        ("raft/group", has_raft_log),
        ("raft/copy/state", lambda folder: read_state_copy(folder.state_copy)),
        ("data/formats.json", check_and_record_versions),
        ("data/guests.txt", lambda folder: ShardTable(folder).guests.counts_by_guest(GAME)),
        ("data/shards.sqlite", lambda folder: ShardIndex(folder.shard_index).totals(KEY)),
        ("data/rollback_history.json", lambda folder: read_history(folder.rollback_history)),
        ("unrated.txt", lambda folder: read_rating_exclusions(folder.root)),
        ("window.json", lambda folder: read_window_shard_digests(folder.root)),
    ],
)
def test_a_file_whose_status_is_unknown_is_not_taken_for_a_missing_one(folder, name, read):
    with (
        unreadable(folder.root / name, can_stat=False, code=errno.EIO),
        pytest.raises(StorageError, match="Input/output"),
    ):
        read(folder)


def test_unreadable_game_records_are_not_called_damaged(tmp_path):
    path = write(tmp_path / "games.jsonl", "{}")
    with unreadable(path), pytest.raises(UnreadableError, match="cannot be read: Permission denied"):
        list(read_records(path))


@pytest.mark.parametrize(
    ("code", "expected"), [(errno.EIO, StorageError), (errno.ENOSPC, StorageError), (errno.EINVAL, FetchError)]
)
def test_a_downloaded_net_is_not_blamed_for_the_disk(folder, code, expected):
    async def admit(_path, _key):
        raise StorageError("not admitted") from OSError(code, os.strerror(code))

    download = SimpleNamespace(move_to=write)
    with pytest.raises(expected, match="not admitted"):
        asyncio.run(DownloadInstaller(folder, admit).install(download, "a" * 64, "net", GAME, None))
    assert not list(folder.incoming_nets.iterdir())
