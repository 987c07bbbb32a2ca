"""Scopes of settings, and how a cluster's values combine with a node's."""

import json

import pytest

from ringrift_core.config.environment import ConfigError
from ringrift_core.config.loading import load_settings
from ringrift_core.config.schema import Settings
from ringrift_core.config.setting_scopes import (
    KEYS_BY_SCOPE,
    MACHINE_OVERRIDES,
    SettingScope,
    apply_cluster_values,
    cluster_keys,
    explicit_cluster_values,
    get_scope,
    split_valid_values,
)
from ringrift_core.config.settings_catalog import all_settings


def load_local(overrides, profile=None):
    return load_settings(overrides=overrides, profile=profile, environment={}).settings


def test_every_setting_is_declared_exactly_once():
    assert {get_scope(key) for key in all_settings()} == set(SettingScope)


def test_an_undeclared_setting_is_detected(monkeypatch):
    monkeypatch.delitem(KEYS_BY_SCOPE[SettingScope.CLUSTER], "safety")
    with pytest.raises(AssertionError, match=r"declare safety\.max_consecutive_failures"):
        get_scope("safety.max_consecutive_failures")


def test_declarations_name_only_real_settings():
    for scope, sections in KEYS_BY_SCOPE.items():
        for section, names in sections.items():
            if (scope, names) != (SettingScope.NODE, "*"):
                assert {f"{section}.{name}".lstrip(".") for name in names.split()} <= set(all_settings())
    assert set(MACHINE_OVERRIDES) <= set(cluster_keys())


def test_no_free_text_is_cluster_wide_because_it_may_be_a_secret_a_path_or_a_command():
    validated = ["games", "paused_games", "training.trusted_network", "training.size", "training.distilled_size"]
    assert [key for key in cluster_keys() if all_settings()[key].types & {"string", "array"}] == validated


def test_explicit_values_include_the_profile_and_values_equal_to_the_default():
    assert explicit_cluster_values(load_local({"node.cores": 2, "notify.url": "https://example.org/secret"})) == {}
    values = explicit_cluster_values(load_local({"seed": 1, "selfplay.sims": "auto"}, "demo"))
    assert values.items() >= {"seed": 1, "selfplay.sims": "auto", "games": ("square8_2p",)}.items()


def test_values_survive_json():
    values = {"games": ("hex8_3p",), "training.steps": "auto", "training.distilled_size": None, "selfplay.sims": 16,
              "scheduler.weights.quality": 2.0}  # fmt: skip
    effective = apply_cluster_values(Settings(), json.loads(json.dumps(values)))
    assert effective == load_local(values)
    assert explicit_cluster_values(effective) == values


def test_an_absent_key_has_its_default_and_per_node_values_stay():
    own = {"node.cores": 3, "node.node_id": "a", "training.bootstrap_threads": 2, "notify.url": "https://example.org/x"}
    effective = apply_cluster_values(load_local({**own, "seed": 5, "training.max_concurrent_jobs": 2}), {})
    assert effective == load_local(own)
    assert effective.training.max_concurrent_jobs == "auto"
    assert effective.node.model_fields_set == {"cores", "node_id"}
    assert apply_cluster_values(effective, {"training.max_concurrent_jobs": 1}).training.max_concurrent_jobs == 1


@pytest.mark.parametrize(
    ("key", "value", "message"),
    [
        ("seed", -1, "seed is -1; use a whole number"),
        ("seed", {"a": [1]}, "use a whole number"),
        ("games", [], "use a list"),
        ("training.step", 1, "did you mean training.steps"),
        ("rental.vast_url", "https://example.org", "per-node setting"),
        ("selfplay.previous_share", 0.6, "add up to more than 1"),
    ],
)
def test_a_bad_value_is_refused_or_set_aside(key, value, message):
    good = {"selfplay.heuristic_share": 0.6, "evaluation.games": 5, "evaluation.games_max": 6}
    with pytest.raises(ConfigError, match=message):
        apply_cluster_values(Settings(), {**good, key: value})
    usable, errors = split_valid_values({**good, key: value})
    assert (usable, list(errors)) == (good, [key])
    assert message in errors[key]
