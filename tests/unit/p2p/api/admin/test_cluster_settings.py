"""Showing, changing and undoing the cluster-wide settings."""

from types import SimpleNamespace

import pytest

from p2p.api.admin.cluster_settings import SettingsApi
from p2p.api.leader_forwarder import FORWARDED_BY
from p2p.auth.principals import Principal
from tests.support.builders.cluster_state import GAME, StateBuilder
from tests.support.nodes.direct_calls import DirectClient, FakeLeader
from tests.support.system.threadless_loop import threadless

CHANGE = "POST /admin/config"
UNDO = "POST /admin/config/undo"
SEED = {"set": {"seed": 77}}


@pytest.fixture
def node(tmp_path):
    leader = FakeLeader(tmp_path)
    leader.loop.configure({"games": (GAME,)})
    return leader


@pytest.fixture
def client(node):
    return DirectClient(SettingsApi(node, SimpleNamespace(explicit={}, ignored={"seed": 5})).handlers)


@threadless
async def test_a_dry_run_or_a_repeated_change_makes_no_revision(node, client):
    for body, changed, revision in [(SEED | {"dry_run": True}, False, 1), (SEED, True, 2), (SEED, False, 2)]:
        result = await client.json(CHANGE, body)
        assert (result["changed"], result["revision"], node.state.settings.revision) == (changed, revision, revision)


@threadless
async def test_undo_goes_back_change_by_change_and_is_recorded_with_its_author(node, client):
    node.loop.join("peer")
    await client.json(CHANGE, SEED)
    await client.json(CHANGE, {"set": {"seed": 78}})
    await client.json(UNDO, headers={FORWARDED_BY: "peer"})
    assert node.settings.seed == 77
    await client.json(UNDO, {"undo": 2, "reason": "a typo"}, headers={FORWARDED_BY: "stranger"})
    assert "no change left" in await client.error(UNDO)
    revisions = (await client.json("GET /config/history"))["revisions"]
    assert [(revision["by"], revision["reason"]) for revision in revisions[:2]] == [
        ("admin at here", "a typo"),
        ("admin at peer", "reverts revision 3"),
    ]


@threadless
async def test_an_invalid_outdated_or_refused_change_is_an_error(node, client):
    assert "seed" in await client.error(CHANGE, {"set": {"seed": "many"}})
    assert "revision 1, not 7" in await client.error(CHANGE, SEED | {"revision": 7}, 409)
    node.refusal = "a new leader"
    assert "nothing was changed: a new leader" in await client.error(CHANGE, SEED, 409)


@pytest.mark.parametrize(("principal", "source"), [(Principal.ADMIN, "command line"), (Principal.VIEWER, "set")])
@threadless
async def test_the_sources_of_settings_are_hidden_from_viewers(client, principal, source):
    config = await client.json("GET /config/cluster", principal=principal)
    assert [setting["source"] for setting in config["settings"] if setting["key"] == "games"] == [source]
    assert (config["writable"], config["ignored"]) == (True, ["seed"])


@threadless
async def test_settings_cannot_change_before_the_initial_ones_are_stored(node, client):
    node.loop = StateBuilder()
    assert "initial settings" in await client.error(CHANGE, SEED, 503)
    assert await client.json("GET /config/history") == {"revisions": []}
