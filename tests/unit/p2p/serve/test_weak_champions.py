"""A champion's rating reaches the server from every source, and selects the net of the web game."""

import asyncio
import hashlib
import json
from pathlib import Path
from types import SimpleNamespace

import pytest
from yarl import URL

from managers.deciders.learning.starting_net import build_bundled_promotion
from managers.machine.node_folder import NodeFolder
from managers.promotion.installer import ModelInstaller
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import Promote
from managers.state.migrations.earlier_formats import EarlierState
from managers.state.migrations.state_migration import migrate_state
from p2p.api.public.champion_provider import NodeChampionProvider
from p2p.serve.champion_sources import FolderChampionSource, NodeChampionSource
from ringrift_core.config.schema import Settings
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.players.names import EXPERT
from ringrift_core.serving.ratings_file import RATINGS_FILE, read_ratings
from ringrift_core.serving.web_game.difficulty_ladder import LADDER
from tests.support.builders.champion_ratings import bundled_result, rate_champion
from tests.support.builders.cluster_state import GAME, StateBuilder, add_net_command
from tests.unit.p2p.serve.test_champion_updater import Server

WEAKER = "ChampionWeaker"
UNMEASURED = "ChampionUnmeasured"


class Cluster(NodeChampionSource):
    """A node's responses without HTTP, and its data folder."""

    def __init__(self, root: Path) -> None:
        super().__init__(URL("http://127.0.0.1"), None)
        self.root = root
        self.builder = StateBuilder()
        self.installer = ModelInstaller(LiveSettings(Settings(promotion={"sync_staging": True})), NodeFolder(root))

    def promote(self, net: bytes) -> None:
        self.net = net
        self.builder.add_champion(hashlib.sha256(net).hexdigest(), elo=2180.0)
        self._publish()

    def rate(self, wins: int) -> None:
        rate_champion(self.builder, vs_bundled=bundled_result(wins))
        self._publish()

    def _publish(self) -> None:
        state = self.builder.state
        self.champion = NodeChampionProvider(SimpleNamespace(state=state)).get_champion_info(GAME).model_dump()
        self.installer.install_champions(state, 0.0)
        for name in ("models", "staging"):  # the installer does not know these fake nets
            (self.root / name).mkdir(parents=True, exist_ok=True)
            (self.root / name / f"canonical_{GAME}.pth").write_bytes(self.net)

    async def _http_get(self, path: str, *_: object) -> bytes:
        players = {"rules": RULES_DIGEST, "games": {GAME: {"champion": self.champion, "levels": []}}}
        return json.dumps(players).encode() if path == "/players" else self.net


@pytest.fixture
def cluster(tmp_path: Path) -> Cluster:
    cluster = Cluster(tmp_path / "node")
    cluster.promote(b"first")
    return cluster


def poll(server: Server) -> tuple[str, set[str]]:
    """The net of the top difficulty, and the conditions."""
    asyncio.run(server.poll())
    net = LADDER[10].choose_net(server.champions.get_champion_info(GAME))
    return net.name, {condition.type for condition in server.champions.strength_conditions()}


@pytest.mark.parametrize("folder", [None, ".", "models", "staging"])
def test_the_bundled_net_plays_until_a_champion_is_rated_as_not_weaker(tmp_path, cluster, folder):
    source = cluster if folder is None else FolderChampionSource(cluster.root / folder)
    running = Server(source, tmp_path / "cache")

    def expect(net: str, *conditions: str) -> None:
        assert poll(running) == (net, set(conditions))
        cut_off = Server(FolderChampionSource(tmp_path / "gone"), tmp_path / "cache")
        asyncio.run(cut_off.champions.restore())
        assert poll(cut_off) == (net, set(conditions))
        assert poll(Server(source, tmp_path / "fresh")) == (net, set(conditions))

    expect(EXPERT, UNMEASURED)
    cluster.rate(wins=8)
    expect(EXPERT, WEAKER)
    for successor in (b"second", b"third"):
        cluster.promote(successor)
        expect(EXPERT, WEAKER, UNMEASURED)
    cluster.rate(wins=46)  # within the error
    expect("champion")
    cluster.promote(b"fourth")
    expect(EXPERT, UNMEASURED)
    cluster.rate(wins=70)
    expect("champion")


@pytest.mark.parametrize(
    ("promotions", "net"),
    [
        (["expert-v3"], "expert-v3"),
        (["expert-v3", "gate", "gate"], "champion"),
        (["expert-v2", "gate"], EXPERT),
        (["gate", "gate"], EXPERT),
        (["owner"], "champion"),
        (["gate", "weak rating", "owner"], "champion"),
        (["expert-v3", "owner", "gate"], EXPERT),
        (["expert-v3", "no gauntlet"], EXPERT),
        (["expert-v3", "gate", "weak rating", "weak rating", "gate"], EXPERT),
    ],
)
def test_an_unrated_champion_plays_only_if_the_gate_leads_to_it_or_the_owner_has_chosen_it(promotions, net):
    builder = StateBuilder()
    for number, how in enumerate(promotions):
        sha256 = hashlib.sha256(b"%d" % number).hexdigest()
        if how == "gate":
            builder.add_champion(sha256)
        elif how == "weak rating":
            rate_champion(builder, vs_bundled=bundled_result(8))
        else:
            builder.do(add_net_command(sha256))
            learner = builder.learner()
            manual = Promote(game=GAME, candidate=sha256, expected=learner.champion, how="manual", reason="a test")
            manual = manual.model_copy(update={"is_automatic": how == "no gauntlet"})
            builder.do(build_bundled_promotion(learner, sha256, how) if how.startswith(EXPERT) else manual)
    champion = NodeChampionProvider(SimpleNamespace(state=builder.state)).get_champion_info(GAME)
    chosen = LADDER[10].choose_net(champion)
    assert (chosen.bundled_name or chosen.name) == net


@pytest.mark.parametrize(
    ("reason", "approved_by"),
    [("promotion.skip_gauntlet (RINGRIFT_SKIP_GAUNTLET) is set", None), ("forced: it looks good", "owner")],
)
def test_a_stored_promotion_that_only_a_setting_made_stays_unapproved(reason, approved_by):
    builder = StateBuilder()
    builder.do(add_net_command("a" * 64))
    builder.do(Promote(game=GAME, candidate="a" * 64, expected=None, how="manual", reason=reason))
    state = migrate_state(EarlierState(learners=builder.state.learners))
    assert NodeChampionProvider(SimpleNamespace(state=state)).get_champion_info(GAME).approved_by == approved_by


def test_a_ratings_file_of_the_first_version_is_read(tmp_path):
    rating = {"elo": 1500.0, "vs_bundled": bundled_result(60).model_dump(), "weaker_than_bundled": False}
    (tmp_path / RATINGS_FILE).write_text(
        json.dumps({"format": "ringrift.champion-ratings/1", "ratings": {"a": rating}})
    )
    assert read_ratings(tmp_path)["a"].vs_bundled == bundled_result(60)


def test_a_node_that_lags_does_not_erase_a_rating(tmp_path, cluster):
    server = Server(cluster, tmp_path / "cache")
    unrated = cluster.champion
    cluster.rate(wins=8)
    poll(server)
    cluster.champion = unrated
    assert poll(server) == (EXPERT, {WEAKER})


def test_fields_of_a_later_release_are_ignored(tmp_path, cluster):
    cluster.rate(wins=8)
    cluster.champion["vs_bundled"]["sims"] = 64
    assert poll(Server(cluster, tmp_path / "cache")) == (EXPERT, {WEAKER})


def test_a_damaged_ratings_file_is_logged_once_and_rewritten(tmp_path, cluster, caplog):
    server = Server(FolderChampionSource(cluster.root), tmp_path / "cache")
    cluster.rate(wins=8)
    (cluster.root / "models" / RATINGS_FILE).write_text("{")
    assert poll(server) == poll(server) == (EXPERT, {UNMEASURED})
    assert caplog.text.count("is damaged") == 1
    cluster.installer.install_champions(cluster.builder.state, 0.0)
    assert poll(server) == (EXPERT, {WEAKER})
