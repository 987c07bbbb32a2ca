"""`ringrift publish`, and a server that follows copies of its folder."""

import asyncio
import shutil
from itertools import permutations
from pathlib import Path

import pytest

from p2p.serve.champion_sources import FolderChampionSource
from ringrift_core.serving.published_champions import MANIFEST, MODEL_CARD, name_net_file
from tests.support.builders.champion_ratings import bundled_result, rate_champion
from tests.support.builders.cluster_state import GAME
from tests.support.builders.stored_cluster import CLUSTER_ID, StoredCluster
from tests.unit.p2p.serve.test_champion_updater import Server


@pytest.fixture
def cluster(tmp_path):
    cluster = StoredCluster(tmp_path / "cluster")
    cluster.drive.mkdir()
    return cluster


def publish_champion(cli, cluster, wins: int) -> str:
    cluster.force_promote(net := cluster.upload())
    cluster.name_net(net, f"secret-{wins}")
    rate_champion(cluster, vs_bundled=bundled_result(wins))
    cluster.back_up()
    cli(f"publish site --data-dir {cluster.drive}")
    return net


def test_the_folder_has_only_the_latest_champions_with_their_ratings(cli, cluster):
    publish_champion(cli, cluster, wins=70)
    assert (
        "| wins 70 % against the bundled net (63-77 %, 100 games) | this champion |"
        in Path("site", MODEL_CARD).read_text()
    )
    net = publish_champion(cli, cluster, wins=12)
    assert "100 games) | the bundled net |" in Path("site", MODEL_CARD).read_text()

    files = {path.name: path.read_text() for path in Path("site").iterdir()}
    assert files.keys() == {MANIFEST, MODEL_CARD, name_net_file(GAME, net)}
    assert not any(word in text for text in files.values() for word in (CLUSTER_ID, "secret", str(cluster.root)))


def test_a_server_changes_its_champion_only_when_a_copy_is_complete(cli, cluster, tmp_path):
    publish_champion(cli, cluster, wins=60)
    shutil.copytree("site", "first")
    net = publish_champion(cli, cluster, wins=70)

    for number, order in enumerate(permutations([MANIFEST, name_net_file(GAME, net)])):
        copy = shutil.copytree("first", tmp_path / f"copy-{number}")
        server = Server(FolderChampionSource(copy), tmp_path / f"cache-{number}")
        assert asyncio.run(server.poll()) == b"net 0"
        for name in order:
            content = Path("site", name).read_bytes()
            (copy / name).write_bytes(content[: len(content) // 2])
            assert asyncio.run(server.poll()) == b"net 0"
            (copy / name).write_bytes(content)
        assert (asyncio.run(server.poll()), server.updater.problem) == (b"net 1", "")
        assert server.champions.get_champion_info(GAME).vs_bundled == bundled_result(70)


def test_a_first_copy_is_not_served_before_its_manifest_and_nets_have_arrived(cli, cluster, tmp_path):
    net_file = name_net_file(GAME, publish_champion(cli, cluster, wins=60))
    for name, problem in ((net_file, ""), (MANIFEST, "missing, incomplete or unreadable. Wait until the copy")):
        (tmp_path / name).mkdir()
        shutil.copy(Path("site", name), tmp_path / name)
        server = Server(FolderChampionSource(tmp_path / name), tmp_path / "cache")
        assert asyncio.run(server.poll()) is None
        assert problem in server.updater.problem


def test_nothing_is_written_without_a_whole_champion_or_into_a_folder_in_use(cli, cluster):
    assert "not the data folder of a node" in cli("publish site --data-dir typo", 2).stderr
    cluster.back_up()
    assert "no champion yet" in cli(f"publish site --data-dir {cluster.drive}", 2).stderr
    assert not Path("site").exists()

    net = publish_champion(cli, cluster, wins=60)
    assert "has other files" in cli(f"publish {cluster.drive} --data-dir {cluster.drive}", 2).stderr
    next(cluster.drive.rglob(f"{net}.pth")).write_bytes(b"damaged")
    assert "cannot read the champion" in cli(f"publish other --data-dir {cluster.drive}", 2).stderr
