"""A backup of a cluster that ran, and a new cluster that goes on with it."""

import asyncio
import json
import os
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from managers.machine.node_folder import NodeFolder
from managers.state.records.jobs import JobStatus
from p2p.backup import external_sync
from p2p.backup.header import read_backup_header
from p2p.backup.restore import restore
from p2p.backup.verify import verify_backup
from p2p.consensus.nonvoter.state_backup import write_state_copy
from p2p.membership.repair.quorum_recovery import lock_and_plan_recovery, recover_as_new_cluster
from p2p.membership.repair.stopped_node import NON_VOTER_FACT, write_node_facts
from p2p.node.running import run_embedded_node
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import FileExchangeSettings, JobSettings
from ringrift_core.registry.model_files import file_sha256
from ringrift_core.selfplay.shard_manifest import ARRAYS_SUFFIX
from tests.support.builders.training_shards import shard
from tests.support.system.archives import unpack
from tests.support.system.cli_runner import run_cli

PACK = Path(__file__).parents[2] / "released" / "folders.tar.gz"
GAME = "square8_2p"
INSTALLED_S = 60.0


@pytest.fixture(scope="module")
def old(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder of a single node with a champion and games."""
    folder = tmp_path_factory.mktemp("released")
    unpack(PACK, folder)
    shard(folder / "one" / "data" / "shards" / GAME, key=GAME)
    return folder / "one"


def backed_up(folder: Path, target: Path, *options: object) -> dict[str, Any]:
    done = run_cli("backup", target, "--data-dir", folder, "--json", *options)
    assert done.returncode == 0, done.stderr
    found: dict[str, Any] = json.loads(done.stdout)
    return found


def test_a_new_cluster_goes_on_with_what_the_old_one_had(old: Path, tmp_path: Path, monkeypatch):
    backup, new = tmp_path / "backup", tmp_path / "new"
    first = backed_up(old, backup)
    assert first["copied"] > 0
    assert first["missing"] == []
    again = backed_up(old, backup)
    assert (again["copied"], again["present"]) == (0, first["copied"])

    done = run_cli("restore", backup, "--data-dir", new)
    assert done.returncode == 0, done.stderr
    assert f"ringrift run-node --data-dir {new}" in done.stdout
    assert f"ringrift run-node --data-dir {new} --game square8_2p" in done.stdout
    assert run_cli("restore", backup, "--data-dir", new).returncode != 0, "a node's folder is never overwritten"

    old_state = json.loads((backup / "state.json").read_text())
    os.utime(backup / "backup.json", (0, 0))  # so that the next automatic backup is due
    monkeypatch.setattr(external_sync, "POLL_S", 3.0)

    async def run() -> None:
        node = NodeSettings(node_id="other", data_dir=new, disable_local_tasks=True, disk_floor_gb=0)
        exchange, jobs = FileExchangeSettings(backup_folder=backup), JobSettings(stop_seconds=1)
        async with run_embedded_node(Settings(node=node, games=(GAME,), jobs=jobs, exchange=exchange)) as pipeline:
            state, canonical = pipeline.consensus.state, new / "models" / f"canonical_{GAME}.pth"
            champion = state.learner(GAME).champion
            assert champion is not None
            async with asyncio.timeout(INSTALLED_S):
                while file_sha256(canonical) != champion:  # noqa: ASYNC110 - nobody tells
                    await asyncio.sleep(0.1)
            assert state.cluster_id != old_state["cluster_id"]
            assert list(state.members) == ["other"]
            assert state.learner(GAME).total_data.games == sum(
                it["games"] for it in old_state["learners"][GAME]["data"].values()
            )
            assert all(job.status is JobStatus.QUEUED for job in state.jobs.active.values())
            # while the node runs
            async with asyncio.timeout(2 * INSTALLED_S):
                while read_backup_header(backup).cluster_id != state.cluster_id:  # noqa: ASYNC110 - another process writes it
                    await asyncio.sleep(0.1)
            (previous,) = (backup / "previous").iterdir()
            assert json.loads((previous / "state.json").read_text()) == old_state
            assert verify_backup(previous).problems == verify_backup(backup).problems == ()
            later = await asyncio.to_thread(backed_up, new, tmp_path / "later", "--games-gb", 0)
            assert later["missing"] == []
            assert not list((tmp_path / "later").glob(f"data/**/*{ARRAYS_SUFFIX}"))

    asyncio.run(run())


def test_stopped_voters_and_non_voters_are_backed_up_even_after_a_recovery(old: Path, tmp_path: Path):
    voter, non_voter, backup = old.parent / "cluster" / "node-1", NodeFolder(tmp_path / "worker"), tmp_path / "backup"
    first = backed_up(voter, backup, "--verify")
    assert (first["problems"], first["files"]) == ([], first["copied"])
    assert restore(backup, NodeFolder(tmp_path / "new")).games == (GAME,)

    non_voter.node_state.parent.mkdir(parents=True)
    write_node_facts(non_voter, {NON_VOTER_FACT: True})
    assert "start its node" in run_cli("backup", backup, "--data-dir", non_voter.root).stderr
    write_state_copy(non_voter.state_copy, 1, (backup / "state.json").read_bytes(), ("node-1",))
    assert backed_up(non_voter.root, backup, "--verify")["cluster_id"] == first["cluster_id"]

    with lock_and_plan_recovery(voter) as member:
        recovered = recover_as_new_cluster(member, datetime.now(UTC))
    assert backed_up(voter, backup, "--verify")["cluster_id"] == recovered.cluster_id


def test_damaged_files_of_a_backup_are_left_out(old: Path, tmp_path: Path):
    backup = tmp_path / "backup"
    backed_up(old, backup)
    games = next(backup.glob(f"data/fetched/{GAME}/*{ARRAYS_SUFFIX}"))
    games.write_bytes(games.read_bytes()[:-1] + b"?")
    done = restore(backup, NodeFolder(tmp_path / "new"))
    assert len(done.damaged) == 1
    assert games.name in done.damaged[0]
    assert not (tmp_path / "new" / "data" / "fetched" / GAME / games.name).exists()


def test_a_folder_without_a_backup_is_refused(tmp_path: Path):
    done = run_cli("restore", tmp_path, "--data-dir", tmp_path / "new")
    assert done.returncode != 0
    assert "backup.json" in done.stderr
    assert not (tmp_path / "new").exists()
