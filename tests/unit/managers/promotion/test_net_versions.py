"""A version number from any release restores the net that it named then, or the node asks for a digest."""

import pytest

from managers.machine.node_folder import NodeFolder
from managers.promotion.installer import ModelInstaller
from managers.report.learning.listings import list_model_rows
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.registry import ModelRegistry, read_history, write_history
from tests.support.builders.cluster_state import GAME, KEY, START
from tests.unit.managers.promotion.test_manual_rollback import asked
from tests.unit.registry.nets import NOW, saved_net

GENERATIONS = (2, 3, 4, 5)  # the registry numbers these nets 1 to 4


@pytest.fixture(scope="module")
def nets(tmp_path_factory):
    folder = tmp_path_factory.mktemp("nets")
    return [saved_net(folder, generation) for generation in GENERATIONS]


def start_node(root):
    assert ModelInstaller(Settings(), NodeFolder(root)).repair_registry(START) == ()


def upgrade_from_0_2(root):
    announced = NodeFolder(root).announced
    announced.parent.mkdir()
    announced.touch()
    start_node(root)
    announced.unlink()
    start_node(root)


def roll_back(root, nets, generations=GENERATIONS, **target):
    return asked(root, nets, lambda node: node.rollback_model(GAME, reason="weak", **target), generations)


def listed_numbers(node):
    rows = list_model_rows(node._consensus.state, node._installer.registry, (GAME,))
    return sorted((row.version, row.generation, row.registry_version) for row in rows)


@pytest.mark.parametrize("prepare", [start_node, upgrade_from_0_2, lambda _root: None])
@pytest.mark.parametrize("version", [2, 3, 4])
def test_a_number_of_two_champions_is_refused_with_both_digests(tmp_path, nets, prepare, version):
    prepare(tmp_path)
    with pytest.raises(RulesError, match="choose one by its digest") as refusal:
        roll_back(tmp_path, nets, to_version=version)
    assert all(net.sha256[:16] in str(refusal.value) for net in nets[version - 2 : version])
    assert ModelRegistry(tmp_path / "models").production(KEY).sha256 == nets[-1].sha256


def test_a_digest_settles_an_ambiguous_number(tmp_path, nets):
    assert roll_back(tmp_path, nets, to_version=2, to_sha256=nets[1].sha256[:8]).to_sha256 == nets[1].sha256


def test_a_net_that_was_never_champion_is_a_conflict_only_in_a_folder_of_an_unknown_release(tmp_path, nets):
    start_node(tmp_path / "new")
    for name in ("new", "old"):
        for net in (nets[2], nets[3]):
            ModelRegistry(tmp_path / name / "models").register(net.path, NOW)
        start_node(tmp_path / name)
    assert roll_back(tmp_path / "new", nets[:2], to_version=2).to_sha256 == nets[0].sha256
    with pytest.raises(RulesError, match="choose one by its digest"):
        roll_back(tmp_path / "old", nets[:2], to_version=2)


def test_a_folder_of_0_2_keeps_its_numbers(tmp_path, nets):
    async def scenario(node):
        assert listed_numbers(node) == [(1, 2, 1), (2, 3, 2), (3, 4, 3), (4, 5, 4)]
        result = await node.rollback_model(GAME, to_version=1, reason="weak")
        (event,) = await node.get_rollback_history()
        assert (result.from_version, result.to_version) == (event.from_version, event.to_version) == (4, 1)

    upgrade_from_0_2(tmp_path)
    asked(tmp_path, nets, scenario, GENERATIONS)


def test_the_number_of_a_deleted_net_does_not_pass_to_another(tmp_path, nets):
    async def scenario(node):
        node._installer.registry.remove(nets[1].sha256)
        await node.rollback_model(GAME, to_version=2, reason="weak")

    with pytest.raises(RulesError, match="deleted"):
        asked(tmp_path, nets, scenario, GENERATIONS)


def test_a_folder_of_0_2_never_reads_a_number_as_a_generation(tmp_path, nets):
    """The number may come from another node's registry."""
    upgrade_from_0_2(tmp_path)
    with pytest.raises(RulesError, match="choose one by its digest"):
        roll_back(tmp_path, nets[2:], GENERATIONS[2:], to_version=4)


def test_stored_rollbacks_keep_their_numbers_and_show_which_numbering_the_folder_had(tmp_path, nets):
    path = NodeFolder(tmp_path).rollback_history

    async def scenario(node):
        await node.rollback_model(GAME, reason="first")
        start_node(tmp_path)
        assert listed_numbers(node)[0] == (2, 2, 1)
        stored = read_history(path)[0].model_copy(update={"from_version": 4, "to_version": 3})
        write_history(path, [stored])
        await node.rollback_model(GAME, reason="second")
        assert stored in read_history(path)
        assert stored in await node.get_rollback_history()
        write_history(path, [stored])
        start_node(tmp_path)
        assert listed_numbers(node)[0] == (1, 2, 1)

    asked(tmp_path, nets, scenario, GENERATIONS)


@pytest.mark.parametrize("content", ["", '{"format": "ringrift.numbering/2", "numbering": "registry"}'])
def test_an_unreadable_numbering_selects_no_net(tmp_path, nets, content):
    (tmp_path / "models").mkdir()
    (tmp_path / "models" / "numbering.json").write_text(content)
    with pytest.raises(StorageError, match=r"numbering\.json"):
        roll_back(tmp_path, nets, to_version=1)
