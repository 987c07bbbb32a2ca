"""A configuration without a net begins with the adapted champion of a related one, if a gauntlet lets it."""

import asyncio
import shutil
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from managers.deciders.learning.starting_net import build_bundled_promotion
from managers.machine.node_folder import NodeFolder
from managers.promotion.net_importer import READ_S, NetImporter, model_path_for_digest
from managers.promotion.warm_start import POLL_S, WarmStarter
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import AddNet, HaltAll, QueueGauntlet
from managers.state.ports import BusyError
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import expert_net_path
from ringrift_core.registry import ModelRegistry
from ringrift_core.registry.model_files import file_sha256
from tests.support.builders.cluster_state import GATE, START, A, StateBuilder, selfplay, selfplay_outcome
from tests.support.builders.settings import build_settings
from tests.support.system.threadless_loop import threadless
from tests.unit.managers.deciders.learning.test_related_nets import add_rated_champion, crowned, with_outpaced_game

HEX, MORE = "hex8_2p", "hex8_3p"


class Desk:
    """Takes notes of what is submitted."""

    def __init__(self) -> None:
        self.asked = []
        self.is_full = True  # at the first request

    async def submit(self, request):
        if self.is_full:
            self.is_full = False
            raise BusyError("8 promotions are asked for already")
        self.asked.append(request)


@pytest.fixture
def cluster(tmp_path):
    cluster, champion = StateBuilder("a"), expert_net_path(ConfigKey.parse(HEX))
    folder = NodeFolder(tmp_path)
    folder.net(file_sha256(champion)).parent.mkdir(parents=True)
    shutil.copy(champion, folder.net(file_sha256(champion)))
    crowned(cluster, HEX, file_sha256(champion))
    return cluster


def looked(cluster: StateBuilder, folder: NodeFolder, *games: str, leads: bool = True, **sections: dict) -> list:
    desk = Desk()
    intake = NetImporter(folder, lambda: START)
    nets = WarmStarter(
        LiveSettings(build_settings(*games, **sections)), intake, desk, cluster, SimpleNamespace(is_leader=leads)
    )

    async def twice() -> None:
        await nets.submit_initial_nets()
        await nets.submit_initial_nets()

    asyncio.run(twice())
    return desk.asked


def test_the_adapted_champion_is_submitted_once(cluster, tmp_path):
    (request,) = looked(cluster, NodeFolder(tmp_path), HEX, MORE, "square8_2p")
    assert (request.board_type, request.num_players, request.force) == ("hex8", 3, False)
    (version,) = ModelRegistry(tmp_path / "models").versions(ConfigKey.parse(MORE))
    assert request.model_path == model_path_for_digest(version.sha256)
    assert version.parent == cluster.state.learner(HEX).champion
    assert not list((tmp_path / "models" / "incoming").iterdir())


@pytest.mark.parametrize("name", ["expert-v4"])
def test_a_game_starts_from_the_newest_bundled_net(tmp_path, name):
    promotion = AsyncMock()
    settings = LiveSettings(build_settings("hex8_4p", selfplay={"bootstrap": "expert"}))
    importer = NetImporter(NodeFolder(tmp_path), lambda: START)
    starter = WarmStarter(settings, importer, promotion, StateBuilder(), SimpleNamespace(is_leader=True))
    asyncio.run(starter.submit_initial_nets())
    _, net, promoted_name = promotion.promote_bundled_net.await_args.args
    assert (net.sha256, promoted_name) == (file_sha256(expert_net_path(ConfigKey.parse("hex8_4p"), name)), name)


def test_nothing_is_submitted_by_a_follower_or_in_a_halt(cluster, tmp_path):
    assert not looked(cluster, NodeFolder(tmp_path), HEX, MORE, leads=False)
    cluster.do(HaltAll(by="ann", reason=""))
    assert not looked(cluster, NodeFolder(tmp_path), HEX, MORE)


def test_a_champion_that_cannot_be_read_is_logged_and_changes_nothing(cluster, tmp_path, caplog):
    champion = cluster.state.learner(HEX).champion
    NodeFolder(tmp_path).net(champion).write_bytes(b"no net")
    assert not looked(cluster, NodeFolder(tmp_path), HEX, MORE)
    (line,) = [it.message for it in caplog.records]
    assert line.startswith(f"{MORE} cannot start from the champion of {HEX}: ")


@pytest.mark.parametrize(
    ("promotion", "attempts"),
    [({}, 1), ({"auto_promote": False}, 0), ({"skip_gauntlet": True}, 0), ({"max_promotions_per_day": 1}, 0)],
)
def test_later_attempts_respect_the_promotion_settings(tmp_path, monkeypatch, promotion, attempts):
    monkeypatch.setattr(NetImporter, "adapt_to_game", AsyncMock(return_value=SimpleNamespace(sha256="a" * 64)))
    requests = looked(with_outpaced_game(), NodeFolder(tmp_path), HEX, "hexagonal_2p", promotion=promotion)
    assert len(requests) == attempts


@pytest.mark.parametrize(("learned_h", "attempts"), [(1, 0), (4, 1)])
def test_later_attempts_respect_the_time_share_of_gauntlets(tmp_path, monkeypatch, learned_h, attempts):
    monkeypatch.setattr(NetImporter, "adapt_to_game", AsyncMock(return_value=SimpleNamespace(sha256="a" * 64)))
    cluster = with_outpaced_game()
    cluster.train_net("b" * 64, "hexagonal_2p")
    submitted = QueueGauntlet(
        game="hexagonal_2p", candidate="b" * 64, seed=1, form=GATE.model_copy(update={"asked": True})
    )
    cluster.finish_gauntlet(cluster.do(submitted).job, "failed", took_s=2400)
    cluster.complete(cluster.enqueue(selfplay("hexagonal_2p")), selfplay_outcome(), 3600 * learned_h)
    assert len(looked(cluster, NodeFolder(tmp_path), HEX, "hexagonal_2p")) == attempts


@pytest.mark.parametrize("cores", [1, 2])
@pytest.mark.parametrize(("verdict", "attempts"), [(None, 0), ("passed", 0), ("failed", 1)])
def test_an_attempt_follows_the_gauntlet_and_promotion_of_the_games_own_net(
    tmp_path, monkeypatch, cores, verdict, attempts
):
    monkeypatch.setattr(NetImporter, "adapt_to_game", AsyncMock(return_value=SimpleNamespace(sha256="a" * 64)))
    cluster = with_outpaced_game()
    cluster.join(cores=cores, session=2)
    gauntlet = cluster.add_candidate("b" * 64, "hexagonal_2p")
    if verdict is not None:
        cluster.finish_gauntlet(gauntlet, verdict, took_s=2400)
    assert len(looked(cluster, NodeFolder(tmp_path), HEX, "hexagonal_2p")) == attempts


@pytest.mark.parametrize("game", ["hexagonal_2p", "hexagonal_3p"])
def test_a_related_champion_does_not_wait_for_the_first_gauntlet(tmp_path, monkeypatch, game):
    monkeypatch.setattr(NetImporter, "adapt_to_game", AsyncMock(return_value=SimpleNamespace(sha256="a" * 64)))
    cluster = StateBuilder("a")
    add_rated_champion(cluster, HEX, 2000)
    add_rated_champion(cluster, HEX, 2200)
    cluster.join(cores=1, session=2)
    cluster.do(AddNet(game=game, sha256="b" * 64, size_bytes=1, version=1, parent=None))
    cluster.do(build_bundled_promotion(cluster.state.learner(game), "b" * 64))
    assert len(looked(cluster, NodeFolder(tmp_path), HEX, game)) == 1


class FakeNets:
    """An importer and a promotion desk that list what is promoted or submitted."""

    def __init__(self, *, is_damaged=False):
        self.is_damaged = is_damaged
        self.requests = []

    async def register_bundled(self, _key, _name=None):
        if self.is_damaged:
            raise StorageError("damaged")
        return SimpleNamespace(sha256=A)

    async def adapt_to_game(self, _sha256, _made_for, key):
        return await self.register_bundled(key)

    async def promote_bundled_net(self, learner, _net, _name):
        self.requests.append(("bundled", learner.game))

    async def submit(self, request):
        self.requests.append(("adapted", str(request.config_key)))


async def poll_twice(nets, **sections):
    cluster = StateBuilder("a")
    crowned(cluster, HEX, A)
    settings = LiveSettings(build_settings(HEX, MORE, **sections))
    service = WarmStarter(settings, nets, nets, cluster, SimpleNamespace(is_leader=True)).service
    assert service.progress_s > READ_S + POLL_S
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(service.run(lambda: None), 1.5 * POLL_S)


@pytest.mark.parametrize(
    ("selfplay", "requests"),
    [({}, [("adapted", MORE)]), ({"bootstrap": "none"}, []), ({"bootstrap": "expert"}, [("bundled", MORE)] * 2)],
)
@threadless
async def test_the_bootstrap_setting_chooses_the_first_net(selfplay, requests, caplog):
    nets = FakeNets()
    await poll_twice(nets, selfplay=selfplay)
    assert nets.requests == requests
    assert "WARNING" not in caplog.text


@pytest.mark.parametrize("warning", [f"{MORE} cannot start from the bundled net"])
@threadless
async def test_an_unusable_bundled_net_is_logged_once(warning, caplog):
    await poll_twice(FakeNets(is_damaged=True), selfplay={"bootstrap": "expert"})
    assert sum(warning in message for message in caplog.messages) == 1
