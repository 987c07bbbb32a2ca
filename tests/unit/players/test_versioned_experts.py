"""The versioned nets never change, and their names work wherever `expert` does."""

import asyncio
from pathlib import Path

import pytest
import torch

import ringrift
from managers.experiments.planner import plan_experiment
from managers.experiments.schemas import ExperimentRequest
from managers.jobs.spec_builder import build_job_spec
from managers.machine.node_folder import NodeFolder
from managers.promotion.net_importer import resolve_model_path
from managers.state.records.jobs import Job
from managers.state.records.tasks import TrialTask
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
    "square8_2p": ("868615af8ba7e16c", "3282563e6d8ca064", "77d54fbdcd7c4509", "77d54fbdcd7c4509"),
    "square8_3p": ("196d2b2ddbaf5252", "196d2b2ddbaf5252", "a53f10bd7c3e9d36", "a53f10bd7c3e9d36"),
    "square8_4p": ("385dca3a03c17e4b", "385dca3a03c17e4b", "da4acd5700805b93", "da4acd5700805b93"),
    "square19_2p": ("bbac27e0d69cc4ef", "bbac27e0d69cc4ef", "244f1892da301234", "244f1892da301234"),
    "square19_3p": ("e2cf5854ec7f10f8", "e2cf5854ec7f10f8", "506c5b8658baf716", "506c5b8658baf716"),
    "square19_4p": ("e1d42725beb6b632", "e1d42725beb6b632", "0d085edaca700342", "0d085edaca700342"),
    "hex8_2p": ("a7a94dbf2f8d2989", "a180eb736dfd4b02", "e196e5cd392996cd", "e196e5cd392996cd"),
    "hex8_3p": ("9b1f3520c8d830b8", "9b1f3520c8d830b8", "1d6e509b299a3424", "1d6e509b299a3424"),
    "hex8_4p": ("3c856d9f48495553", "3c856d9f48495553", "e3d323026b30e499", "04f5fa84a0b031f1"),
    "hexagonal_2p": ("005a73d4bcd57aed", "005a73d4bcd57aed", "9c5cf0a52ccc3f76", "9c5cf0a52ccc3f76"),
    "hexagonal_3p": ("28aed1b8758d3ada", "28aed1b8758d3ada", "475455c8aa5d1abd", "475455c8aa5d1abd"),
    "hexagonal_4p": ("66ab4fe2b1a62026", "66ab4fe2b1a62026", "b2595a2da3fd0097", "b2595a2da3fd0097"),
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


def test_the_first_expert_keeps_a_name_while_expert_improves():
    frozen = load_agent("expert-v1:2:search=1", KEY).identity
    assert (frozen.sha256[:16], fits_v1_format([frozen])) == (DIGESTS[GAME][0], True)
    latest = load_agent("expert:2", KEY).identity
    assert (latest.sha256[:16], latest.search) == (DIGESTS[GAME][-1], 2)


def plan_match(name: str, game: str = GAME):
    request = ExperimentRequest(game=game, players=("heuristic", f"{name}:8"))
    return plan_experiment(request, StateBuilder().state, Settings())


@pytest.mark.parametrize(("sent", "played"), [("expert-v4", "expert-v4")])
def test_an_experiment_names_the_version_of_its_expert(tmp_path, sent, played):
    design = plan_match("expert", "hex8_4p").design
    job = Job.model_construct(id="trial", task=TrialTask(**dict(design), experiment=1, number=0))
    assert design.players[0].built_in == sent
    assert build_job_spec(job, NodeFolder(tmp_path), cores=1, seed=1).players[0] == f"{played}:8"
