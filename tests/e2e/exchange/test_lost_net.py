"""The leader knows of a current net that no node can send, and has those that exist."""

import asyncio
from pathlib import Path
from types import SimpleNamespace

import pytest

from managers.state.commands import TakeRole
from p2p.exchange.replication import model_sync
from p2p.exchange.transfer.parallel_download import FetchError
from ringrift_core.config.settings_sections import FileExchangeSettings
from tests.e2e.exchange.test_exchange import ExchangeCluster
from tests.support.nodes.file_holder import GAME, random_content


@pytest.fixture
def world(tmp_path: Path, monkeypatch) -> ExchangeCluster:
    monkeypatch.setattr(model_sync, "LOST_S", 0.0)
    made = ExchangeCluster(tmp_path, FileExchangeSettings())
    for name in ("n1", "n2"):
        made.join(name)
    made.mesh.cluster.do(TakeRole(role="LEADER", node="n1", session=1, lease_s=1000, term=1))
    return made


def test_a_net_that_nobody_can_send_is_lost_until_its_machine_is_back(world: ExchangeCluster):
    async def story() -> None:
        async with world.running("n1", "n2"):
            leader, other = (world[name].exchange for name in ("n1", "n2"))
            content = random_content(0.5)
            sha256 = world["n2"].put_net(content)
            path, away = world["n2"].folder.net(sha256), world.root / "away"
            path.rename(away)
            world.mesh.cluster.train_net(sha256)
            assert world.mesh.state.learner(GAME).current == sha256
            assert await leader.models.fetch_missing() == 0
            assert leader.lost == {sha256}
            assert await other.models.fetch_missing() == 0
            assert not other.lost, "only the leader looks for it"
            away.rename(path)
            for _ in range(model_sync.PAUSE_PASSES + 2):
                await leader.models.fetch_missing()
            assert not leader.lost
            assert world["n1"].folder.net(sha256).read_bytes() == content

    asyncio.run(story())


def test_a_net_is_not_lost_while_its_download_makes_progress(world: ExchangeCluster, monkeypatch):
    download = SimpleNamespace(received_fraction=0.0, at=0.0)
    monkeypatch.setattr(model_sync, "LOST_S", 60.0)
    monkeypatch.setattr(model_sync, "PAUSE_PASSES", 0)
    monkeypatch.setattr(model_sync, "monotonic", lambda: download.at)

    async def story() -> None:
        async with world.running("n1", "n2"):
            leader = world["n1"].exchange

            async def break_off(*_: object) -> None:
                download.at += 100
                assert not leader.lost
                raise FetchError("the connection was lost")

            monkeypatch.setattr(leader, "fetch_net", break_off)
            monkeypatch.setattr(leader.fetcher.incoming, "get", lambda _: download)
            world.mesh.cluster.train_net("a" * 64)
            for share in (0.0, 0.3, 0.6, 0.6):
                download.received_fraction = share
                await leader.models.fetch_missing()
            assert leader.lost == {"a" * 64}

    asyncio.run(story())
