"""The versioned nets never change, and their names work wherever `expert` does."""

import asyncio
from pathlib import Path

import pytest
import torch

import ringrift
from managers.experiments.planner import plan_experiment
from managers.experiments.schemas import ExperimentRequest
from managers.machine.node_folder import NodeFolder
from managers.promotion.net_importer import resolve_model_path
from managers.state.schema import NotFinalizedError
from p2p.api.public.play import HumanPlayApi
from p2p.api.schemas.requests import SeatPlayerSpec
from p2p.cli.promotion.target import resolve_model_argument
from ringrift_core.commands.net import export_net_file
from ringrift_core.config.schema import Settings
from ringrift_core.evaluation.matches.match_file import fits_v1_format
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.players.factory import load_agent
from ringrift_core.players.names import EXPERTS, NEWEST_EXPERT, VERSIONED_EXPERTS, expert_net_path
from ringrift_core.registry.model_files import file_sha256
from ringrift_core.serving.move_request import resolve_move_spec
from ringrift_core.serving.schemas import MoveRequest
from tests.support.builders.cluster_state import GAME, StateBuilder

KEY = ConfigKey.parse(GAME)
# Levels and stored ratings rest on these nets. A better net gets a new version, and a new column here.
DIGESTS = {
    "square8_2p": ("868615af8ba7e16c", "3282563e6d8ca064"),
    "square8_3p": ("196d2b2ddbaf5252", "196d2b2ddbaf5252"),
    "square8_4p": ("385dca3a03c17e4b", "385dca3a03c17e4b"),
    "square19_2p": ("bbac27e0d69cc4ef", "bbac27e0d69cc4ef"),
    "square19_3p": ("e2cf5854ec7f10f8", "e2cf5854ec7f10f8"),
    "square19_4p": ("e1d42725beb6b632", "e1d42725beb6b632"),
    "hex8_2p": ("a7a94dbf2f8d2989", "a180eb736dfd4b02"),
    "hex8_3p": ("9b1f3520c8d830b8", "9b1f3520c8d830b8"),
    "hex8_4p": ("3c856d9f48495553", "3c856d9f48495553"),
    "hexagonal_2p": ("005a73d4bcd57aed", "005a73d4bcd57aed"),
    "hexagonal_3p": ("28aed1b8758d3ada", "28aed1b8758d3ada"),
    "hexagonal_4p": ("66ab4fe2b1a62026", "66ab4fe2b1a62026"),
}


@pytest.mark.parametrize("key", CONFIG_KEYS, ids=str)
def test_versioned_nets_never_change(key):
    assert tuple(file_sha256(expert_net_path(key, name))[:16] for name in VERSIONED_EXPERTS) == DIGESTS[str(key)]
    assert expert_net_path(key) == expert_net_path(key, NEWEST_EXPERT)


@pytest.mark.parametrize("name", EXPERTS)
def test_each_expert_can_be_promoted(tmp_path, name):
    assert resolve_model_argument(Path(name.upper()), KEY, None) == expert_net_path(KEY, name)
    remote_path = resolve_model_argument(Path(name), KEY, http=object())
    assert resolve_model_path(NodeFolder(tmp_path), str(remote_path), KEY) == expert_net_path(KEY, name)


@pytest.mark.parametrize("name", EXPERTS)
def test_each_expert_can_be_loaded_and_exported(tmp_path, name):
    exported = tmp_path / "net.safetensors"
    export_net_file(exported, Path(name), GAME)
    expected = ringrift.load_net(expert_net_path(KEY, name)).state_dict()
    for source in (name, exported):
        torch.testing.assert_close(ringrift.load_net(source, GAME).state_dict(), expected)


@pytest.mark.parametrize("name", EXPERTS)
def test_each_expert_can_be_requested_over_http(name):
    assert resolve_move_spec(MoveRequest(game=GAME, player=name), "move", None, 0.0).evaluator == name
    seat = asyncio.run(
        HumanPlayApi(play=None, games=None, node=StateBuilder())._resolve_seat_player(SeatPlayerSpec(who=name), KEY)
    )
    assert seat["who"] == name


def test_the_expert_of_0_3_keeps_a_name_while_expert_improves():
    frozen = load_agent("expert-v1:2:search=1", KEY).identity
    assert (frozen.sha256[:16], fits_v1_format([frozen])) == (DIGESTS[GAME][0], True)
    latest = load_agent("expert:2", KEY).identity
    assert (latest.sha256[:16], latest.search) == (DIGESTS[GAME][-1], 2)


def test_an_experiment_with_expert_v2_waits_until_all_nodes_know_the_name():
    def plan(name: str, schema: int):
        request = ExperimentRequest(game=GAME, players=(f"{name}:8", "heuristic"))
        return plan_experiment(request, StateBuilder(schema=schema).state, Settings())

    assert plan("expert-v1", schema=2)
    assert plan("expert-v2", schema=3)
    with pytest.raises(NotFinalizedError, match="expert-v2 needs state schema 3"):
        plan("expert-v2", schema=2)
