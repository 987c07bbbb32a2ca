"""Which nets a node deletes, so that it can learn for months."""

import os
import shutil
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest

from managers.machine.node_folder import NodeFolder
from managers.state.commands import Enqueue
from managers.state.records.tasks import SelfplayTask
from p2p.exchange.retention import net_eviction
from p2p.exchange.retention.net_eviction import choose_evicted_nets, unneeded_nets
from p2p.exchange.retention.net_retention import STALLED_S, NetRetention
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import FileExchangeSettings
from ringrift_core.registry import ModelRegistry, Stage
from ringrift_core.storage import make_folder
from tests.support.builders.cluster_state import GAME, START, StateBuilder, digest, selfplay, single_node
from tests.support.builders.large_nets import GAMES, HUGE_BYTES, RENTED, rented_cluster
from tests.support.nodes.exchange_node import write_file
from tests.support.nodes.file_holder import build_model_version
from tests.support.nodes.lone_node import StubNode

MB = 1_000_000


@pytest.fixture
def loop(monkeypatch: pytest.MonkeyPatch) -> StateBuilder:
    """Nets 1 to 8: 2 was champion, 4 is, 7 and 8 are the newest."""
    monkeypatch.setattr(net_eviction, "NEWEST", 2)
    loop = single_node()
    for number in range(1, 9):
        if number in {2, 4}:
            loop.add_champion(digest(number), elo=1400)
        else:
            loop.train_and_gate(digest(number), "failed", elo=1400)
    return loop


def test_nets_stay_that_were_champion_play_are_new_or_belong_to_a_job(loop: StateBuilder):
    assert unneeded_nets(loop.state) == {digest(number) for number in (1, 3, 5, 6)}
    loop.do(Enqueue(task=SelfplayTask(game=GAME, model=digest(3), sims=16), priority=50))
    assert unneeded_nets(loop.state) == {digest(number) for number in (1, 5, 6)}


@pytest.mark.parametrize(
    ("quota_mb", "free_gb", "left"), [(3, 5.0, 8), (1, 5.0, 6), (0, 5.0, 5), (3, 4.9, 5)]
)  # fmt: skip
def test_the_oldest_are_deleted_beyond_the_quota_and_all_when_the_disk_is_nearly_full(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, loop: StateBuilder, quota_mb: int, free_gb: float, left: int
):
    folder = NodeFolder(tmp_path)
    registry = ModelRegistry(folder.models)
    make_folder(registry.files.versions)
    with registry._index.write_transaction() as rows:
        for number in range(1, 10):  # the state does not know the last one: a person has put it there
            version = build_model_version(digest(number), MB)
            at = version.registered_at + timedelta(hours=number)
            stage = Stage.PRODUCTION if number == 6 else version.stage  # the state's champion is not installed yet
            rows.add_version(replace(version, version=number, registered_at=at, stage=stage), "a test")
            registry.files.blob_path(digest(number)).write_bytes(b"net")
    settings = Settings(
        node=NodeSettings(data_dir=tmp_path, disk_floor_gb=2), exchange=FileExchangeSettings(nets_gb=quota_mb / 1000)
    )
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: SimpleNamespace(free=int(free_gb * 1e9)))
    retention = NetRetention(StubNode(loop, settings=settings, folder=folder))
    assert retention.delete_unneeded() == 8 - left
    kept = [int(path.stem, 16) for path in registry.files.list_blobs()]
    assert kept == [number for number in range(1, 10) if number not in (1, 3, 5)[: 8 - left]]
    assert retention.delete_unneeded() == 0


def all_nets(cluster: StateBuilder) -> dict[str, int]:
    return {net: HUGE_BYTES for learner in cluster.state.learners.values() for net in learner.nets}


@pytest.mark.parametrize(("shortage", "count"), [(0, 12), (1 << 50, 2)])
def test_a_rented_machine_keeps_the_nets_of_its_jobs_and_a_small_cache(shortage: int, count: int):
    cluster = rented_cluster(GAMES, nets=8)
    held, first = all_nets(cluster), next(iter(cluster.learner().nets))
    cluster.start_job(cluster.enqueue(selfplay(model=first)), RENTED[1])
    kept = held.keys() - choose_evicted_nets(cluster.state, RENTED[1], held, 10_000 * MB, shortage)
    assert len(kept) == count
    assert kept >= {first, cluster.learner().player}
    assert cluster.learner().current not in choose_evicted_nets(cluster.state, RENTED[0], held, 0, shortage), (
        "its maker"
    )


def test_an_own_node_keeps_fewer_of_the_newest_nets_when_they_are_large():
    cluster = rented_cluster(GAMES, nets=8)
    assert len(all_nets(cluster).keys() - unneeded_nets(cluster.state)) == 2 * len(GAMES)


def test_an_own_node_keeps_all_former_champions_on_a_full_disk():
    cluster, held = single_node(), {digest(number): 1 for number in range(1, 9)}
    for net in held:
        cluster.add_champion(net)
    for number in range(9, 40):
        cluster.train_net(digest(number))
    assert choose_evicted_nets(cluster.state, cluster.node, held, 0, 99) == []


def test_a_full_rented_disk_loses_ended_runs_but_nothing_of_a_running_job(tmp_path: Path, monkeypatch):
    cluster, folder = rented_cluster((GAME, "hex8_3p")), NodeFolder(tmp_path)
    ended, running = next(iter(cluster.state.jobs.finished)), cluster.enqueue_training()
    kept = [folder.run(running) / "state.pt", folder.run(ended) / "train.jsonl"]
    deleted = [folder.run(ended) / "larger" / "state.pt"]
    for path in kept + deleted:
        make_folder(path.parent)
        path.write_bytes(b"weights")
    monkeypatch.setattr("p2p.exchange.retention.net_retention.ENDED_RUNS_BYTES", 5)
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: SimpleNamespace(free=0))
    NetRetention(StubNode(cluster, RENTED[0], settings=Settings(), folder=folder)).delete_unneeded()
    assert [path for path in kept + deleted if path.exists()] == kept


def test_stalled_downloads_are_deleted_only_from_a_full_disk(build_node):
    node = build_node("a")
    for name, age_s in [("stalled.part", STALLED_S + 1), ("active.part", STALLED_S - 1)]:
        write_file(node.folder.incoming / name, b"chunk")
        os.utime(node.folder.incoming / name, (START, START - age_s))
    NetRetention(node).delete_unneeded()
    assert len(list(node.folder.incoming.glob("*.part"))) == 2
    node.free_bytes = 0
    node.start_service(NetRetention(node))
    assert [path.name for path in node.folder.incoming.glob("*.part")] == ["active.part"]
