"""Decides which cluster-wide settings a restart, an undo or a request about a game changes. Pure."""

from typing import Literal

from managers.state.cluster_state import ClusterState
from managers.state.records.cluster_settings_revisions import ClusterSettings, SettingsChangeSource
from ringrift_core.config.cluster_settings_patch import SettingsPatch, Values, cluster_values, find_differences
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.schema import Settings
from ringrift_core.config.setting_scopes import MACHINE_OVERRIDES

GameAction = Literal["add", "pause", "resume", "remove"]


def settings_patch_for_restart(state: ClusterState, node: str, previous: Values, current: Values) -> SettingsPatch:
    """The change that a node makes whose explicit values were `previous` at its last start.

    A removed value is unset only by the node that has set it, or by any node once that one has left. So dropping a
    redundant or conflicting flag never puts a default in place of the cluster's value. A value that also depends on
    the hardware stays local unless the node is a voter or has set the cluster's value.
    """
    settings = state.settings or ClusterSettings()

    def is_owner(key: str) -> bool:
        origin = settings.origins.get(key)
        if origin is None or not origin.source.is_from_node:
            return False
        return origin.by == node or origin.by not in state.members

    def may_set(key: str) -> bool:
        return key not in MACHINE_OVERRIDES or node in state.acting_voters or is_owner(key)

    changed = current.items() - previous.items() - settings.values.items()
    removed = (key for key, _ in previous.items() & settings.values.items() if key not in current)
    values = {key: value for key, value in sorted(changed) if may_set(key)}
    return SettingsPatch(values, tuple(sorted(filter(is_owner, removed))))


def settings_patch_for_undo(settings: ClusterSettings, number: int) -> SettingsPatch:
    """The change that reverts one revision; ConfigError if it is unknown, or would revert a later change too."""
    revision = settings.find_revision(number)
    if revision is None:
        oldest = settings.history[0].origin.revision
        raise ConfigError(f"revision {number} is not in the history, which has {oldest} to {settings.revision}")
    if revision.origin.source is SettingsChangeSource.SEED:
        raise ConfigError(
            f"revision {number} holds the cluster's initial settings and cannot be undone; use `config unset KEY`"
        )
    keys = revision.before.keys() | revision.after.keys()
    current = settings.select_values(keys)
    if overwritten := sorted({key for key, _ in current.items() ^ revision.after.items()}):
        raise ConfigError(
            f"revision {number} cannot be undone: a later one has changed {', '.join(overwritten)}; use `config set`"
        )
    return SettingsPatch(revision.before, tuple(key for key in revision.after if key not in revision.before))


def settings_patch_for_game(settings: Settings, action: GameAction, game: str) -> SettingsPatch:
    """The change that adds, pauses, resumes or removes a game; ConfigError if the cluster does not train it."""
    games, paused = settings.games, settings.paused_games
    if action == "add":
        games = tuple(dict.fromkeys((*games, game)))
    elif game not in games:
        raise ConfigError(f"the cluster does not train {game}; its games are {', '.join(games)}")
    elif action == "remove":
        games = tuple(other for other in games if other != game)
    if not games:
        raise ConfigError(f"{game} is the only game; pause it, or add another one first")
    if action == "pause":
        paused = tuple(dict.fromkeys((*paused, game)))
    else:
        paused = tuple(other for other in paused if other != game)
    return SettingsPatch(find_differences({"games": games, "paused_games": paused}, cluster_values(settings)))


def drop_redundant(settings: ClusterSettings, patch: SettingsPatch) -> SettingsPatch:
    """An admin's change without what has no effect.

    Setting a value that a node has set is not redundant: the value then outlasts that node's flag.
    """
    values = {
        key: value
        for key, value in patch.values.items()
        if (key, value) not in settings.values.items() or settings.origins[key].source.is_from_node
    }
    return SettingsPatch(values, tuple(key for key in patch.unset if key in settings.values))
