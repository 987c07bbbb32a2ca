"""A version number is a generation, whatever number the net has in the registry."""

import pytest

from ringrift_core.errors import RulesError
from ringrift_core.registry import ModelRegistry
from tests.support.builders.cluster_state import GAME, KEY
from tests.unit.managers.promotion.test_manual_rollback import asked
from tests.unit.registry.nets import saved_net

GENERATIONS = (2, 3, 4, 5)  # the registry numbers these nets 1 to 4


@pytest.fixture(scope="module")
def nets(tmp_path_factory):
    folder = tmp_path_factory.mktemp("nets")
    return [saved_net(folder, generation) for generation in GENERATIONS]


def roll_back(root, nets, generations=GENERATIONS, **target):
    return asked(root, nets, lambda node: node.rollback_model(GAME, reason="weak", **target), generations)


def test_a_number_selects_the_former_champion_of_that_generation(tmp_path, nets):
    assert roll_back(tmp_path, nets, to_version=3).to_sha256 == nets[1].sha256


def test_a_number_of_two_former_champions_is_refused_with_both_digests(tmp_path, nets):
    with pytest.raises(RulesError, match="choose one by its digest") as refusal:
        roll_back(tmp_path, nets, (2, 2, 4, 5), to_version=2)
    assert all(net.sha256[:16] in str(refusal.value) for net in nets[:2])
    assert ModelRegistry(tmp_path / "models").production(KEY).sha256 == nets[-1].sha256


def test_a_digest_settles_an_ambiguous_number(tmp_path, nets):
    result = roll_back(tmp_path, nets, (2, 2, 4, 5), to_version=2, to_sha256=nets[1].sha256[:8])
    assert result.to_sha256 == nets[1].sha256


def test_a_number_that_only_the_registry_has_selects_nothing(tmp_path, nets):
    with pytest.raises(RulesError, match="no former champion with version 1"):
        roll_back(tmp_path, nets, to_version=1)
