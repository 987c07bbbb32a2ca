"""Requests and files that change cluster-wide settings."""

import pytest

from ringrift_core.config.environment import ConfigError
from ringrift_core.config.settings_patch import (
    SettingsPatch,
    describe_differences,
    parse_patch,
    read_cluster_file,
)


@pytest.mark.parametrize(
    ("values", "unset", "message"),
    [
        ({"seed": 2}, ["seed"], "seed is given twice"),
        ({"training": 2}, [], "training is a section"),
        ({"profile": "demo"}, [], "a file that names it"),
        ({}, ["node.port"], "restart that node with --set node.port"),
        ({"seed": ""}, [], "seed has no value"),
        ({"games": "[[hex8_2p]]"}, [], "games has an invalid value"),
    ],
)
def test_a_bad_request_is_refused_with_what_to_do(values, unset, message):
    with pytest.raises(ConfigError, match=message):
        parse_patch({}, values, unset)


def test_pruning_unsets_every_key_that_the_request_does_not_mention():
    current = {"seed": 1, "selfplay.sims": 8, "from.another_release": 1}
    patch = parse_patch(current, {"seed": "2"}, ["from.another_release"], prune=True)
    assert patch == SettingsPatch({"seed": 2}, ("from.another_release", "selfplay.sims"))


def test_a_file_gives_its_cluster_wide_values_and_a_warning_about_the_others(tmp_path):
    file = tmp_path / "settings.yaml"
    file.write_text("seed: 5\nnode:\n  port: 9000\n")
    values, (warning,) = read_cluster_file(file)
    assert values == {"seed": 5}
    assert warning.endswith("start: node.port")


def test_a_file_needs_a_cluster_wide_value_or_a_profile(tmp_path):
    file = tmp_path / "settings.yaml"
    file.write_text("node:\n  port: 9000\n")
    with pytest.raises(ConfigError, match="has no cluster-wide settings"):
        read_cluster_file(file)
    file.write_text("profile: local\n")
    assert read_cluster_file(file)[1] == ()


def test_only_the_first_differences_are_described():
    cluster = dict.fromkeys("abcde", 2)
    assert describe_differences({"a": 1}, cluster, "cluster") == "a is 1 (cluster: 2)"
    assert describe_differences(dict.fromkeys(cluster, 1), cluster, "cluster").endswith(", and 2 more")
