"""What a restart, an undo and a request about a game change in the cluster's settings."""

import pytest

from managers.deciders.settings_changes import (
    drop_redundant,
    find_revision_to_undo,
    settings_patch_for_game,
    settings_patch_for_restart,
    settings_patch_for_undo,
)
from managers.state.commands import ChangeSettings, SetVoters
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.settings_patch import SettingsPatch
from tests.support.builders.cluster_state import GAME, GAME_OF_THREE, OTHER_GAME, StateBuilder
from tests.support.builders.settings import build_settings

STEPS = "training.steps"
HARDWARE = "training.machines"


def change(cluster, values, unset=(), source="set", by="b"):
    revision = cluster.state.settings.revision
    cluster.do(ChangeSettings(expected=revision, values=values, unset=unset, by=by, source=source))


@pytest.fixture
def cluster():
    cluster = StateBuilder()
    for node in "abv":
        cluster.join(node)
    cluster.do(SetVoters(voters=("v",)))
    cluster.configure({"seed": 1})
    return cluster


@pytest.mark.parametrize(
    ("key", "source", "by", "node", "is_applied"),
    [
        (STEPS, "restart", "b", "a", True),
        (STEPS, "set", "v", "v", False),
        (HARDWARE, "restart", "b", "a", False),
        (HARDWARE, "restart", "a", "a", True),
        (HARDWARE, "restart", "gone", "a", True),
        (HARDWARE, "restart", "b", "v", True),
    ],
)
def test_a_restart_applies_an_edit_unless_the_value_belongs_to_an_admin_or_another_machine(
    cluster, key, source, by, node, is_applied
):
    change(cluster, {key: 2}, source=source, by=by)
    patch = settings_patch_for_restart(
        cluster.state, node, {"selfplay.sims": 8}, {"selfplay.sims": 8, "seed": 1, key: 3}
    )
    assert patch.values == ({key: 3} if is_applied else {})


def test_undos_walk_back_through_the_changes_and_can_be_undone_themselves(cluster):
    def undo(number):
        patch = settings_patch_for_undo(cluster.state.settings, number)
        change(cluster, patch.values, patch.unset, source="undo")
        return cluster.state.settings.values.get(STEPS), find_revision_to_undo(cluster.state.settings)

    change(cluster, {STEPS: 20})
    change(cluster, {STEPS: 30})
    assert find_revision_to_undo(cluster.state.settings) == 3
    assert undo(3) == (20, 2)
    assert undo(2) == (None, None)
    assert undo(5) == (20, 6)


@pytest.mark.parametrize(
    ("number", "message"), [(1, "initial settings"), (2, "a later one has changed"), (9, "which has 1 to 3")]
)
def test_an_initial_overwritten_or_unknown_revision_cannot_be_undone(cluster, number, message):
    change(cluster, {STEPS: 20})
    change(cluster, {STEPS: 30})
    with pytest.raises(ConfigError, match=message):
        settings_patch_for_undo(cluster.state.settings, number)


@pytest.mark.parametrize(
    ("action", "game", "values"),
    [
        ("add", GAME_OF_THREE, {"games": (GAME, OTHER_GAME, GAME_OF_THREE)}),
        ("add", GAME, {}),
        ("pause", GAME, {"paused_games": (OTHER_GAME, GAME)}),
        ("resume", OTHER_GAME, {"paused_games": ()}),
        ("remove", OTHER_GAME, {"games": (GAME,), "paused_games": ()}),
    ],
)
def test_an_action_changes_only_its_own_game(action, game, values):
    settings = build_settings(GAME, OTHER_GAME, paused_games=(OTHER_GAME,))
    assert settings_patch_for_game(settings, action, game).values == values


@pytest.mark.parametrize(("game", "message"), [(GAME, "the only game"), (OTHER_GAME, "does not train")])
def test_the_last_game_or_an_unknown_one_cannot_be_removed(game, message):
    with pytest.raises(ConfigError, match=message):
        settings_patch_for_game(build_settings(GAME), "remove", game)


def test_repeating_a_value_has_an_effect_only_if_a_node_had_set_it(cluster):
    change(cluster, {STEPS: 20, HARDWARE: 2, "selfplay.sims": 8})
    patch = SettingsPatch({"seed": 1, STEPS: 20, HARDWARE: 3}, ("selfplay.sims", "games"))
    assert drop_redundant(cluster.state.settings, patch) == SettingsPatch({"seed": 1, HARDWARE: 3}, ("selfplay.sims",))
