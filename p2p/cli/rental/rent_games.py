"""Decides what a `rent` command trains, and predicts it for the preview.

With --budget, a cluster in which nobody has chosen games or trained a net gets the values of BUDGET_PROFILE. They
replace no value that somebody has set.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from managers.deciders.learning.game_samples import BUNDLED_SIZE, GameSamples, count_bundled_samples, count_samples
from managers.deciders.settings_changes import settings_patch_for_restart
from managers.machine.node_folder import NodeFolder
from managers.report.learning.plan_text import describe_plan
from managers.state.cluster_state import ClusterState
from managers.state.records.learners import Learner
from p2p.api.schemas.cluster_settings import ClusterConfig, ConfigChangeRequest
from p2p.cli.target_node import NodeTarget, call_node, parse_response
from p2p.node.settings_sync import find_previous_values, load_last_start_settings
from ringrift_core.config import settings_patch
from ringrift_core.config.loading import DEFAULT, PROFILES, LoadedSettings
from ringrift_core.config.setting_scopes import apply_cluster_values, cluster_keys, validate_cluster_values
from ringrift_core.config.settings_patch import Values
from ringrift_core.errors import StorageError

BUDGET_PROFILE = "improve"


@dataclass(frozen=True, slots=True)
class PredictedGames:
    """The games that rented machines will train."""

    active: tuple[str, ...]
    from_scratch: tuple[str, ...] = ()  # those that have no net, and do not start from the bundled one
    first_plan: tuple[str, ...] = ()  # the plan of the first active game, as lines
    start_sizes: Mapping[str, str] = field(default_factory=dict)  # of each active game's net, or of the bundled one


# ---- no node is running ----


def add_budget_profile(loaded: LoadedSettings, state: ClusterState) -> LoadedSettings:
    """Return the settings with which --budget starts a node that has this state.

    A value of the profile that the cluster already has is always passed, or the node would report it as omitted.
    """
    stored = {} if state.settings is None else state.settings.values
    has_own_net = any(map(_has_own_net, state.learners.values()))
    is_open = not has_own_net and not _has_chosen_games(stored)
    defaults = {
        key: value
        for key, value in _list_missing_profile_values(loaded).items()
        if (stored[key] == value if key in stored else is_open)
    }
    if not defaults:
        return loaded

    explicit = settings_patch.explicitly_set_values(loaded.settings)
    settings = apply_cluster_values(loaded.settings, {**defaults, **explicit})
    if loaded.provenance["profile"] == DEFAULT:
        settings = settings.model_copy(update={"profile": BUDGET_PROFILE})
    provenance = {**loaded.provenance, **dict.fromkeys(defaults, f"profile {BUDGET_PROFILE}")}
    return replace(loaded, settings=settings, provenance=provenance)


def predict_games_at_start(loaded: LoadedSettings, state: ClusterState, folder: NodeFolder) -> PredictedGames:
    """Predict the games after a node has started with these settings, by the rules of p2p/node/settings_sync.py."""
    values = settings_patch.explicitly_set_values(loaded.settings)
    if state.settings is not None:
        node = loaded.settings.node.node_id
        try:
            last_start = load_last_start_settings(folder.started_settings)
        except StorageError:  # the node reports this, and changes nothing
            previous = values
        else:
            previous = find_previous_values(last_start, state, node, values, is_founder=not folder.group.exists())
        values = {**state.settings.values, **settings_patch_for_restart(state, node, previous, values).values}
    sizes = {game: count_samples(state, game).size for game, learner in state.learners.items() if learner.current}
    return _predict_games(values, sizes, partial(count_samples, state))


def _has_own_net(learner: Learner) -> bool:
    """Whether a game has trained, tested or promoted a net other than the bundled one."""
    reign = learner.current_reign
    has_only_bundled_net = reign is not None and reign.kind == "bundled" and len(learner.nets) == 1
    return learner.has_learning_started and not has_only_bundled_net


# ---- a node is running ----


def plan_budget_profile(
    loaded: LoadedSettings, target: NodeTarget, status: Mapping[str, Any]
) -> ConfigChangeRequest | None:
    """Return the change with which a running cluster trains what a start with --budget would, if it needs one."""
    if any(map(_reports_own_net, status["games"])):
        return None

    config = parse_response(ClusterConfig, call_node(target, "/config/cluster"))
    stored = {setting.key: setting.value for setting in config.settings if setting.is_set}
    if _has_chosen_games(stored):
        return None

    wanted = {**_list_missing_profile_values(loaded), **settings_patch.explicitly_set_values(loaded.settings)}
    values = {key: wanted[key] for key in _read_profile() if key in wanted and key not in stored}
    return ConfigChangeRequest(set=values, revision=config.revision, reason="chosen by rent --budget")


def apply_budget_profile(target: NodeTarget, change: ConfigChangeRequest | None) -> None:
    """Send the result of `plan_budget_profile`. The node refuses it if the settings have changed since."""
    if change is not None:
        call_node(target, "/admin/config", "POST", change.model_dump(mode="json", exclude_unset=True))


def predict_games_at_node(values: Mapping[str, object], status: Mapping[str, Any]) -> PredictedGames:
    """Predict the games of a running cluster that will have these settings, by dotted key."""
    rows = {row["game"]: row for row in status["games"] if row.get("current")}
    cluster_values = {key: value for key, value in values.items() if key in cluster_keys()}
    games = _predict_games(cluster_values, {game: row.get("size") for game, row in rows.items()}, GameSamples)
    if games.active and games.active[0] in rows:  # only the node knows the samples of a game that has a net
        return replace(games, first_plan=tuple(rows[games.active[0]].get("plan", ())))
    return games


def _reports_own_net(game: Mapping[str, Any]) -> bool:
    """`_has_own_net` for a game in the status of a running node."""
    champion = game.get("champion")
    has_only_bundled_net = champion is not None and champion["kind"] == "bundled" and game["nets"] == 1
    return game.get("phase") == "learning" and not has_only_bundled_net


# ---- both cases ----


def _has_chosen_games(stored: Values) -> bool:
    return "games" in stored or bool(stored.get("paused_games"))


def _list_missing_profile_values(loaded: LoadedSettings) -> Values:
    """Return the profile's values that the command does not set, or none if it names both a profile and games."""
    explicit = settings_patch.explicitly_set_values(loaded.settings)
    if loaded.provenance["profile"] != DEFAULT and "games" in explicit:
        return {}
    return {key: value for key, value in _read_profile().items() if key not in explicit}


def _read_profile() -> Values:
    values, _ = settings_patch.read_cluster_file(PROFILES / f"{BUDGET_PROFILE}.yaml")
    return settings_patch.validate_patch({}, settings_patch.SettingsPatch(values)).values


def _predict_games(
    values: Mapping[str, object], sizes: Mapping[str, str | None], get_samples: Callable[[str], GameSamples]
) -> PredictedGames:
    """`sizes` has the games that have a net, each with the size of that net if it is known."""
    settings = validate_cluster_values(values)
    active = settings.active_games
    if not active:
        return PredictedGames(active)

    starts_from_bundled = settings.selfplay.bootstrap == "expert"
    samples = get_samples(active[0])
    if samples.size is None and starts_from_bundled:
        samples = count_bundled_samples(samples.game)
    return PredictedGames(
        active,
        from_scratch=() if starts_from_bundled else tuple(game for game in active if game not in sizes),
        first_plan=describe_plan(samples, settings),
        start_sizes={game: sizes.get(game) or BUNDLED_SIZE for game in active},
    )
