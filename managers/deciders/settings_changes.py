"""Decides which cluster-wide settings a restart, an undo or a request about a game changes. Pure."""

from managers.state.cluster_state import ClusterState
from managers.state.records.settings import ClusterSettings, GameAction, SettingsChangeSource, SettingsRevision
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.schema import Settings
from ringrift_core.config.setting_scopes import MACHINE_OVERRIDES
from ringrift_core.config.settings_patch import SettingsPatch, Values, cluster_values, find_differences


def settings_patch_for_restart(state: ClusterState, node: str, previous: Values, current: Values) -> SettingsPatch:
    """Return the change to the cluster's settings when a node restarts with other explicit values than before.

    A start unsets nothing, because people start the same node in several ways, and it overwrites no value of an admin.
    A value that also depends on the hardware stays local unless the node is a voter or has set the cluster's value.
    """
    settings = state.settings or ClusterSettings()

    def may_set(key: str) -> bool:
        origin = settings.origins.get(key)
        if origin is not None and not origin.source.is_from_node:
            return False
        is_owner = origin is not None and (origin.by == node or origin.by not in state.members)
        return key not in MACHINE_OVERRIDES or node in state.acting_voters or is_owner

    changed = current.items() - previous.items() - settings.values.items()
    return SettingsPatch({key: value for key, value in sorted(changed) if may_set(key)})


def find_revision_to_undo(settings: ClusterSettings) -> int | None:
    """The latest change that has not been undone; None if the history has none. Undoing an undo counts as a change."""
    in_force: list[SettingsRevision] = []
    undos: list[SettingsRevision] = []
    for revision in settings.history:
        if revision.origin.source is SettingsChangeSource.SEED:
            continue
        if revision.origin.source is not SettingsChangeSource.UNDO:
            in_force.append(revision)
        elif reverted := [earlier for earlier in in_force if revision.reverts(earlier)]:
            in_force.remove(reverted[-1])
            undos.append(revision)
        elif any(revision.reverts(undo) for undo in undos):
            in_force.append(revision)
    return in_force[-1].origin.revision if in_force else None


def settings_patch_for_undo(settings: ClusterSettings, number: int) -> SettingsPatch:
    """Return the patch that reverts a revision.

    Raises ConfigError if the revision is unknown, holds the initial settings, or was overwritten by a later one.
    """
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
    games = settings.games
    paused = settings.paused_games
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
    """Remove the parts of an admin's patch that would have no effect.

    Setting a value that a node has set is not redundant: no restart can change it afterwards.
    """
    values = {
        key: value
        for key, value in patch.values.items()
        if (key, value) not in settings.values.items() or settings.origins[key].source.is_from_node
    }
    return SettingsPatch(values, tuple(key for key in patch.unset if key in settings.values))
