"""Declares each setting as cluster-wide or per node, and combines a cluster's values with a node's own.

A setting is cluster-wide if the leader's decisions depend on it, since a new leader must use the same value. Guests can
read the replicated state and every node obeys it, so secrets, paths, commands and machine limits are per node.
"""

from collections.abc import Iterator, Mapping
from enum import StrEnum
from functools import cache

from ringrift_core.config.environment import ConfigError
from ringrift_core.config.loading import build_settings
from ringrift_core.config.readers.strict_yaml import ConfigEntry, Plain
from ringrift_core.config.schema import Settings
from ringrift_core.config.section_base import SettingsSection
from ringrift_core.config.settings_catalog import all_settings, unknown_setting_error


class SettingScope(StrEnum):
    """Where a setting applies."""

    CLUSTER = "cluster"
    NODE = "node"


# Names by section. `*` stands for all settings of a section, and only for per-node ones: nothing is published to the
# cluster unless it is named here.
KEYS_BY_SCOPE: Mapping[SettingScope, Mapping[str, str]] = {
    SettingScope.CLUSTER: {
        "": "games paused_games seed",
        "node": "forget_after_hours forget_spot_after_hours",
        "selfplay": "bootstrap bootstrap_games bootstrap_sims sims cheap_sims full_share opening_max drawn_decisions "
        "search_version target_weight minutes_per_job previous_share heuristic_share minimum_share_of_cores",
        "training": "learning_rate weight_decay root_share ownership_weight score_weight passes max_age_hours "
        "trigger_threshold_games min_interval_seconds max_concurrent_jobs machines size distilled_size "
        "bootstrap_steps steps batch_size ema_decay save_every precision threads trusted_network diloco "
        "trigger_threshold_samples bootstrap_learning_rate",
        "evaluation": "games games_max anchors_max shadow_interval_seconds shadow_games_per_config time_share "
        "split_max proving_games rating_games",
        "promotion": "auto_promote skip_gauntlet random_win_rate heuristic_win_rate vs_previous_win_rate "
        "max_promotions_per_day distribution_timeout_seconds",
        "rollback": "enabled settling_seconds elo_drop_threshold elo_drop_window_hours win_rate_drop_threshold "
        "error_rate_threshold min_games_for_evaluation",
        "curriculum": "adaptive weight_max weight_min ema_alpha rebalance_seconds",
        "scheduler": "minimum_share",
        "scheduler.weights": "staleness elo_velocity curriculum quality data_deficit",
        "jobs": "attempts_max backoff_seconds lease_seconds hang_seconds trained_by judged_by",
        "safety": "max_consecutive_failures",
        "exchange": "strategy",
    },
    SettingScope.NODE: {
        "": "profile execution_backend",  # the values in a profile have their own scopes
        "node": "node_id data_dir cores disk_floor_gb disable_local_tasks coordinator metrics_port health_port "
        "admin_token_file cluster_token_file tls_cert tls_key host port peers advertise public_url bootstrap_expect "
        "allowed_hosts spot non_voter swim_enabled raft_enabled",
        "training": "bootstrap_threads",
        "promotion": "sync_staging staging_dir",
        "jobs": "stop_seconds",
        "jobs.memory_gb_max": "*",
        "slurm": "*",
        "safety": "min_memory_gb",
        "exchange": "interval_seconds shards_gb nets_gb bandwidth_mbit backup_folder backup_hours",
        "log": "*",
        "notify": "*",
        "monitoring": "*",
        # These control where a node sends its API keys and what it pays for. The active plan is in the rental ledger.
        "rental": "*",
    },
}

# Cluster-wide settings that also depend on the hardware: a node that sets one uses that value for its own jobs
MACHINE_OVERRIDES = ("training.machines", "training.precision", "jobs.hang_seconds")


def get_scope(key: str) -> SettingScope:
    """The scope of a setting; ConfigError if the key is unknown."""
    if key not in all_settings():
        raise unknown_setting_error(key)
    section, _, name = key.rpartition(".")
    scopes = [scope for scope, names in KEYS_BY_SCOPE.items() if {name, "*"} & set(names.get(section, "").split())]
    assert len(scopes) == 1, f"declare {key} exactly once in ringrift_core/config/setting_scopes.py"
    return scopes[0]


@cache
def cluster_keys() -> tuple[str, ...]:
    """The keys of all cluster-wide settings, in the order of the schema."""
    return tuple(key for key in all_settings() if get_scope(key) is SettingScope.CLUSTER)


def explicit_cluster_values(settings: Settings) -> dict[str, Plain]:
    """The cluster-wide values that any source has set, including a profile, even if they equal the default."""
    values = dict(flatten_sections(settings.model_dump(mode="json", exclude_unset=True), ""))
    return {key: _lists_to_tuples(values[key]) for key in cluster_keys() if key in values}


def apply_cluster_values(local: Settings, values: Mapping[str, object]) -> Settings:
    """The per-node settings of `local` with these cluster-wide values; an absent key has its default.

    ConfigError if a key is unknown or per node, or a value is invalid.
    """
    return _merge_by_scope(local, validate_cluster_values(values), "")


def split_valid_values(values: Mapping[str, object]) -> tuple[dict[str, object], dict[str, str]]:
    """Split values into those that this release can apply together, and an error message for each other key."""
    if _find_validation_error(values) is None:
        return dict(values), {}

    # Accept one value at a time until a pass adds none, since a value may be valid only together with a later one.
    valid_values: dict[str, object] = {}
    while True:
        errors = dict[str, str]()
        previous_count = len(valid_values)
        for key in sorted(values.keys() - valid_values.keys()):
            if (error := _find_validation_error({**valid_values, key: values[key]})) is None:
                valid_values[key] = values[key]
            else:
                errors[key] = error
        if len(valid_values) == previous_count:
            return valid_values, errors


def _find_validation_error(values: Mapping[str, object]) -> str | None:
    try:
        validate_cluster_values(values)
    except ConfigError as error:
        return str(error)
    return None


def validate_cluster_values(values: Mapping[str, object]) -> Settings:
    """Build the default settings with these cluster-wide values.

    Raises ConfigError if a key is unknown or per node, or a value is invalid.
    """
    for key in values:
        if get_scope(key) is SettingScope.NODE:
            raise ConfigError(f"{key} is a per-node setting; set it in that node's file or flags, and restart the node")
    # The default data folder is the current one, which need not be valid here
    plain_values = {"node.data_dir": "/", **{key: _lists_to_tuples(value) for key, value in values.items()}}
    return build_settings({key: ConfigEntry(value, source="") for key, value in plain_values.items()})


def _merge_by_scope[SectionT: SettingsSection](local: SectionT, cluster: SectionT, prefix: str) -> SectionT:
    """Merge two sections: cluster-wide settings come from `cluster`, and all others from `local`.

    Each setting also keeps whether it was set explicitly.
    """
    fields = {}
    explicit = set()
    for name, local_value in local:
        if isinstance(local_value, SettingsSection):
            fields[name] = _merge_by_scope(local_value, getattr(cluster, name), f"{prefix}{name}.")
            is_explicit = bool(fields[name].model_fields_set)
        else:
            owner = cluster if f"{prefix}{name}" in cluster_keys() else local
            fields[name] = getattr(owner, name)
            is_explicit = name in owner.model_fields_set
        if is_explicit:
            explicit.add(name)
    return local.model_construct(explicit, **fields)


def flatten_sections(tree: Mapping[str, object], prefix: str) -> Iterator[tuple[str, object]]:
    """The values in nested sections, by dotted key."""
    for name, value in tree.items():
        if isinstance(value, dict):
            yield from flatten_sections(value, f"{prefix}{name}.")
        else:
            yield f"{prefix}{name}", value


def _lists_to_tuples(value: object) -> Plain:
    """A JSON value with tuples for lists, as strict validation requires."""
    if isinstance(value, list | tuple):
        return tuple(map(_lists_to_tuples, value))
    if isinstance(value, Mapping):
        return {key: _lists_to_tuples(item) for key, item in value.items()}
    assert value is None or isinstance(value, bool | int | float | str), value
    return value
