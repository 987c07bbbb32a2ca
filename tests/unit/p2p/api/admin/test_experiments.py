"""Starting, cancelling and adopting experiments."""

from types import SimpleNamespace

import pytest

from managers.experiments.schemas import AdoptRequest
from p2p.api.admin.cluster_settings import SettingsApi
from p2p.api.admin.experiments import ExperimentsApi, _choose_variant_to_adopt
from p2p.transport.server.error_responses import RequestError
from ringrift_core.players.names import expert_net_path
from ringrift_core.registry.model_files import file_sha256
from tests.support.builders.cluster_state import GAME, KEY, A
from tests.support.nodes.direct_calls import DirectClient, FakeLeader
from tests.support.system.threadless_loop import threadless

START = "POST /admin/experiments"
RATE = "training.learning_rate"
TRAINING = {"variants": [{RATE: 0.003}]}


@pytest.fixture
def node(tmp_path):
    leader = FakeLeader(tmp_path)
    leader.loop.configure({"games": (GAME,)})
    leader.loop.count_games(5000, 300_000)
    leader.loop.force_promote(A)
    return leader


@pytest.fixture
def client(node):
    settings = SettingsApi(node, None)
    return DirectClient(ExperimentsApi(node, settings).handlers | settings.handlers)


@threadless
async def test_experiments_are_numbered_listed_newest_first_and_cancelled_once(client):
    assert (await client.json(START, TRAINING | {"dry_run": True}))["id"] == 0
    assert (await client.json(START, TRAINING | {"parent": "champion"}))["id"] == 1
    assert (await client.json(START, {"players": ["heuristic", "random"]}))["id"] == 2
    await client.error(f"{START}/1/cancel", {"dry_run": True})
    await client.json(f"{START}/1/cancel")
    await client.error(f"{START}/1/cancel", status=409)
    reports = (await client.json("GET /experiments"))["experiments"]
    assert [(report["id"], report["status"]) for report in reports] == [(2, "running"), (1, "cancelled")]
    assert "a match has no settings" in await client.error(f"{START}/2/adopt", status=409)


@threadless
async def test_a_bundled_parent_is_added_so_that_trials_can_fetch_it(node, client):
    expert = file_sha256(expert_net_path(KEY))
    node.intake.digests["expert"] = expert
    await client.json(START, TRAINING | {"parent": "expert"})
    assert expert in node.loop.learner().nets


@threadless
async def test_invalid_requests_are_explained(node, client):
    assert "give either" in await client.error(START)
    for name in ("7", "latest"):
        assert "unknown experiment" in await client.error(f"GET /experiments/{name}", status=404)


@threadless
async def test_an_adoption_notes_a_changed_base_and_can_be_undone_once(node, client):
    await client.json(START, TRAINING)
    await client.json(f"{START}/1/cancel")
    await client.json("POST /admin/config", {"set": {RATE: 0.005}})
    await client.json(f"{START}/1/adopt", {"force": True})
    assert node.settings.training.learning_rate == 0.003
    assert "although the settings had changed" in node.state.settings.history[-1].reason
    await client.error(f"{START}/1/undo", {"dry_run": True})
    await client.json(f"{START}/1/undo")
    assert node.settings.training.learning_rate == 0.005
    assert "nothing to undo" in await client.error(f"{START}/1/undo", status=409)


def build_report(**changes):
    variants = [
        SimpleNamespace(label=label, text="", verdict=verdict, outdated=label == "outdated")
        for label, verdict in [("loser", "worse"), ("winner", "better"), ("outdated", "better")]
    ]
    return SimpleNamespace(
        **{"id": 1, "kind": "training", "winner": 2, "adopted": None, "variants": variants} | changes
    )


def test_the_winner_is_adopted_by_default():
    assert _choose_variant_to_adopt(build_report(), AdoptRequest()).label == "winner"


@pytest.mark.parametrize(
    ("changes", "variant", "message"),
    [
        ({"winner": None}, None, "no winner"),
        ({}, 0, "no variant 0"),
        ({"adopted": 1}, 2, "undo that first"),
        ({}, 1, "not shown to be better"),
        ({}, 3, "Repeat the experiment"),
    ],
)
def test_a_variant_is_not_adopted_without_current_evidence(changes, variant, message):
    with pytest.raises(RequestError, match=message):
        _choose_variant_to_adopt(build_report(**changes), AdoptRequest(variant=variant))
