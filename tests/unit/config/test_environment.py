"""The environment table."""

import os
import tempfile
from pathlib import Path
from types import SimpleNamespace

import pytest

from ringrift_core.config import environment
from ringrift_core.config.environment import (
    VARIABLES,
    ConfigError,
    cache_dir,
    disable_openmp_spinning,
    environment_warnings,
    format_for_message,
    gauntlet_games_min,
    iter_env_overrides,
    p2p_url,
    read_variable,
    url_conflict_warnings,
    win_rate_overrides,
)
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.settings_catalog import all_settings


def test_the_cache_folder_can_be_chosen(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("RINGRIFT_CACHE_DIR", "/somewhere/else")
    assert cache_dir() == Path("/somewhere/else")
    monkeypatch.delenv("RINGRIFT_CACHE_DIR")
    monkeypatch.setenv("XDG_CACHE_HOME", "/xdg")
    assert cache_dir() == Path("/xdg/ringrift")
    monkeypatch.delenv("XDG_CACHE_HOME")
    assert cache_dir() == Path.home() / ".cache" / "ringrift"


def test_a_user_without_a_home_has_a_cache_folder_among_the_temporary_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.delenv("RINGRIFT_CACHE_DIR", raising=False)
    monkeypatch.delenv("XDG_CACHE_HOME", raising=False)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setenv("HOME", "/nonexistent")
    spare = cache_dir()
    assert (spare.parent, spare.stat().st_mode & 0o777) == (tmp_path, 0o700)

    def unknown() -> Path:
        raise RuntimeError("Could not determine home directory.")

    monkeypatch.setattr(Path, "home", unknown)
    assert cache_dir() == spare
    spare.chmod(0o777)  # then others may have put code there
    assert cache_dir() == Path("/nonexistent/.cache/ringrift")


NAMES_OF_OTHERS = {"USE_P2P_ORCHESTRATOR", "P2P_ORCHESTRATOR_URL", "VAST_API_KEY", "RUNPOD_API_KEY"}


def test_every_variable_is_described_and_overrides_a_setting_that_there_is():
    for name, variable in VARIABLES.items():
        assert name.startswith("RINGRIFT_") or name in NAMES_OF_OTHERS
        assert variable.meaning
        assert bool(variable.default) == (variable.setting is None)
        assert variable.setting is None or variable.setting in all_settings()


@pytest.mark.parametrize(
    ("name", "text", "setting", "value"),
    [
        ("RINGRIFT_NODE_ID", "gpu-node-1", "node.node_id", "gpu-node-1"),
        ("RINGRIFT_P2P_PORT", "8771", "node.port", 8771),
        ("RINGRIFT_IS_COORDINATOR", "true", "node.coordinator", True),
        ("RINGRIFT_SWIM_ENABLED", "false", "node.swim_enabled", False),
        ("RINGRIFT_RAFT_ENABLED", "false", "node.raft_enabled", False),
        ("RINGRIFT_DISTRIBUTION_TIMEOUT", "30", "promotion.distribution_timeout_seconds", 30.0),
        ("RINGRIFT_DISABLE_LOCAL_TASKS", "true", "node.disable_local_tasks", True),
        ("RINGRIFT_AUTO_PROMOTE", "0", "promotion.auto_promote", False),
        ("RINGRIFT_SKIP_GAUNTLET", "Yes", "promotion.skip_gauntlet", True),
        ("RINGRIFT_SYNC_STAGING", "on", "promotion.sync_staging", True),
        ("RINGRIFT_PROMOTION_RANDOM_WIN_RATE", "0.9", "promotion.random_win_rate", 0.9),
        ("RINGRIFT_PROMOTION_HEURISTIC_WIN_RATE", "0.7", "promotion.heuristic_win_rate", 0.7),
        ("RINGRIFT_PROMOTION_VS_PREVIOUS_WIN_RATE", "0.52", "promotion.vs_previous_win_rate", 0.52),
        ("RINGRIFT_GAUNTLET_GAMES", "200", "evaluation.games", 200),
        ("RINGRIFT_DEBUG", "1", "monitoring.debug", True),
    ],
)
def test_a_variable_overrides_its_setting(name, text, setting, value):
    assert list(iter_env_overrides({name: text, "PATH": "x"})) == [(name, setting, value)]
    assert list(iter_env_overrides({name: ""})) == []


@pytest.mark.parametrize(
    "text",
    ['"8771"', "'8771'", " 8771\n", "8771 # of the tunnel", "\u00a08771", "\ufeff8771", "\uff18771", '"8771" # "'],
)
def test_white_space_quotes_and_a_comment_of_the_file_belong_to_no_value(text):
    assert read_variable("RINGRIFT_P2P_PORT", {"RINGRIFT_P2P_PORT": text}) == 8771


@pytest.mark.parametrize("text", ["", " ", '""', "# none"])
def test_a_variable_without_a_value_is_not_set(text):
    assert read_variable("RINGRIFT_NODE_ID", {"RINGRIFT_NODE_ID": text}) is None


@pytest.mark.parametrize(
    "value", ["http://u:hunter2@a:1", "u:hunter2@a", ["b:1", "http://u:hunter2@a:1"], ["u:hunter2@a"]]
)
def test_a_value_in_a_message_has_no_password(value):
    assert "hunter2" not in format_for_message(value)
    assert format_for_message("http://u:hunter2@a:1") == "'http://...@a:1'"


def test_variables_without_a_setting_override_none():
    assert list(iter_env_overrides({"RINGRIFT_CACHE_DIR": "/x", "RINGRIFT_UNIFIED_LOOP_LEGACY": "1"})) == []


@pytest.mark.parametrize("text", ["true", "1", "yes", "on", "TRUE", " On "])
def test_words_for_true(text):
    assert read_variable("RINGRIFT_DEBUG", {"RINGRIFT_DEBUG": text}) is True


@pytest.mark.parametrize("text", ["false", "0", "no", "off", "FALSE"])
def test_words_for_false(text):
    assert read_variable("RINGRIFT_DEBUG", {"RINGRIFT_DEBUG": text}) is False


@pytest.mark.parametrize("text", ["maybe", "2", "t", "x" * 5000, "\udcff"])
def test_another_word_for_a_boolean_is_said(text):
    with pytest.raises(ConfigError, match=r"^RINGRIFT_DEBUG is .*; use true or false$") as raised:
        read_variable("RINGRIFT_DEBUG", {"RINGRIFT_DEBUG": text})
    assert len(str(raised.value)) < 120


@pytest.mark.parametrize("text", ["", "-a", "a b", "a/b", "x" * 65, "ä"])
def test_a_node_has_the_same_names_by_variable_and_by_file(text):
    with pytest.raises(ValueError, match="node_id"):
        NodeSettings(node_id=text)
    if text:
        with pytest.raises(ConfigError, match="use a name of up to 64"):
            read_variable("RINGRIFT_NODE_ID", {"RINGRIFT_NODE_ID": text})


def test_what_does_nothing_is_remarked_and_foreign_names_are_not():
    assert environment_warnings({"RINGRIFT_UNIFIED_LOOP_LEGACY": "1", "RINGRIFT_DEBUG": "1", "HOME": "/"}) == [
        "RINGRIFT_UNIFIED_LOOP_LEGACY is ignored: it is no longer needed"
    ]
    assert environment_warnings({"RINGRIFT_PROMOTION_RANDOM_WINRATE": "0.9"}) == [
        "'RINGRIFT_PROMOTION_RANDOM_WINRATE' is ignored; did you mean RINGRIFT_PROMOTION_RANDOM_WIN_RATE?"
    ]
    assert environment_warnings({"RINGRIFT_TEST_SCALE": "25", "RINGRIFT_UNIFIED_LOOP_LEGACY": ""}) == []


def test_the_rates_of_the_gate_can_be_moved(monkeypatch: pytest.MonkeyPatch):
    for name in VARIABLES:
        monkeypatch.delenv(name, raising=False)
    assert win_rate_overrides() == {}
    monkeypatch.setenv("RINGRIFT_PROMOTION_RANDOM_WIN_RATE", "0.9")
    monkeypatch.setenv("RINGRIFT_PROMOTION_HEURISTIC_WIN_RATE", "")
    monkeypatch.setenv("RINGRIFT_PROMOTION_VS_PREVIOUS_WIN_RATE", "0.52")
    assert win_rate_overrides() == {"random": 0.9, "champion": 0.52}
    monkeypatch.setenv("RINGRIFT_PROMOTION_HEURISTIC_WIN_RATE", "0.7")
    assert win_rate_overrides()["heuristic"] == 0.7


@pytest.mark.parametrize("text", ["85", "0", "1", "-0.5", "nan", "inf", "60%", "much"])
def test_a_rate_that_is_no_share_is_said(text, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("RINGRIFT_PROMOTION_RANDOM_WIN_RATE", text)
    with pytest.raises(ConfigError, match=r"RINGRIFT_PROMOTION_RANDOM_WIN_RATE is .*; use a fraction between 0 and 1"):
        win_rate_overrides()


def test_the_games_of_a_gauntlet_can_be_chosen(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.delenv("RINGRIFT_GAUNTLET_GAMES", raising=False)
    assert gauntlet_games_min() is None
    monkeypatch.setenv("RINGRIFT_GAUNTLET_GAMES", "200")
    assert gauntlet_games_min() == 200
    for text in ("0", "-5", "50.0", "many", "9" * 5000):
        monkeypatch.setenv("RINGRIFT_GAUNTLET_GAMES", text)
        with pytest.raises(ConfigError, match="use a number of games"):
            gauntlet_games_min()


@pytest.mark.parametrize(
    ("name", "text", "write"),
    [
        ("RINGRIFT_P2P_PORT", "0", "a port from 1 to 65535"),
        ("RINGRIFT_P2P_PORT", "65536", "a port from 1 to 65535"),
        ("RINGRIFT_P2P_PORT", "8770 8771", "a port from 1 to 65535"),
        ("RINGRIFT_P2P_PORT", "9" * 5000, "a port from 1 to 65535"),
        ("RINGRIFT_DISTRIBUTION_TIMEOUT", "0", "a number of seconds from 1 to 86400, such as 300"),
        ("RINGRIFT_DISTRIBUTION_TIMEOUT", "nan", "a number of seconds from 1 to 86400, such as 300"),
        ("RINGRIFT_EXTRACTED_LOOPS", "false", "true, or remove the variable"),
        ("RINGRIFT_EXTRACTED_LOOPS", "x", "true, or remove the variable"),
        ("USE_P2P_ORCHESTRATOR", "x", "true or false"),
        ("RINGRIFT_SWIM_ENABLED", "x", "true or false"),
    ],
)
def test_what_a_node_cannot_be_told_is_said(name, text, write):
    with pytest.raises(ConfigError, match=f"^{name} is .*; use {write}$"):
        list(iter_env_overrides({name: text}))


def test_variables_that_are_accepted_and_do_nothing():
    assert list(iter_env_overrides({"RINGRIFT_EXTRACTED_LOOPS": "true", "USE_P2P_ORCHESTRATOR": "true"})) == []
    assert environment_warnings({"RINGRIFT_EXTRACTED_LOOPS": "true"}) == []
    assert environment_warnings({"USE_P2P_ORCHESTRATOR": "false"}) == [
        "USE_P2P_ORCHESTRATOR is ignored: a node coordinates with its peers whenever node.peers is set"
    ]


def test_clients_ask_the_first_url_that_is_set():
    urls = {
        "RINGRIFT_P2P_URL": "https://a:1/",
        "P2P_ORCHESTRATOR_URL": "http://[::1]:2/x/",
        "RINGRIFT_COORDINATOR_URL": "http://c",
    }
    told = ["https://a:1", "http://[::1]:2/x", "http://c", "http://localhost:8770"]
    for name, url in zip([*urls, ""], told, strict=True):
        assert p2p_url(urls) == url
        urls[name] = ""


def test_the_url_of_this_process_is_read_where_none_is_given(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("RINGRIFT_P2P_URL", "http://here:8770")
    assert p2p_url() == "http://here:8770"


@pytest.mark.parametrize(
    "text", ["localhost:8770", "ftp://a", "http://", "http://a:0", "http://a:99999", "http://a:b", "http://u:p@a",
             "http://a?b", "http://a#b", "http://a b", "http://a\nb", "http://[::1"],
)  # fmt: skip
def test_what_is_no_url_is_said(text):
    with pytest.raises(ConfigError, match=r"^P2P_ORCHESTRATOR_URL is .*; use a URL such as"):
        p2p_url({"P2P_ORCHESTRATOR_URL": text})


def test_waiting_threads_sleep_unless_the_user_says_otherwise(monkeypatch):
    monkeypatch.setenv("OMP_WAIT_POLICY", "ACTIVE")
    disable_openmp_spinning()
    assert os.environ["OMP_WAIT_POLICY"] == "ACTIVE"
    monkeypatch.delenv("OMP_WAIT_POLICY")
    disable_openmp_spinning()
    assert os.environ["OMP_WAIT_POLICY"] == "PASSIVE"


@pytest.mark.parametrize("service", ["RINGRIFT", "RINGRIFT_P2P", "RINGRIFT_SERVE"])
def test_variables_that_kubernetes_injects_for_a_service_are_ignored(service: str):
    links = {
        "SERVICE_HOST": "10.96.0.7",
        "SERVICE_PORT": "8770",
        "SERVICE_PORT_HTTP": "8770",
        "PORT": "tcp://10.96.0.7:8770",
        "PORT_8770_TCP": "tcp://10.96.0.7:8770",
        "PORT_8770_TCP_PORT": "8770",
    }
    environment = {f"{service}_{name}": value for name, value in links.items()} | {"RINGRIFT_P2P_HOST": "::"}
    assert list(iter_env_overrides(environment)) == [("RINGRIFT_P2P_HOST", "node.host", "::")]
    assert environment_warnings(environment) == []
    assert read_variable("RINGRIFT_P2P_PORT", environment | {"RINGRIFT_P2P_PORT": "9000"}) == 9000


def test_a_url_variable_that_names_another_node_is_reported():
    urls = {"RINGRIFT_P2P_URL": "http://a", "P2P_ORCHESTRATOR_URL": "http://a/", "RINGRIFT_COORDINATOR_URL": "http://b"}
    (warning,) = url_conflict_warnings(urls)
    assert warning.startswith("RINGRIFT_COORDINATOR_URL is ignored")


def test_a_replaced_environment_has_only_the_new_variables(monkeypatch):
    monkeypatch.setattr(environment, "os", SimpleNamespace(environ={"OLD": "1"}))
    environment.replace_environment({"DNNL_MAX_CPU_ISA": "AVX2"})
    assert environment.copy_environment() == {"DNNL_MAX_CPU_ISA": "AVX2"}
    assert environment.onednn_isa_max() == "AVX2"


def test_the_fallback_cache_is_never_a_folder_of_another_user(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    assert environment.fallback_cache_dir().parent == tmp_path
    monkeypatch.setattr(environment, "os", SimpleNamespace(getuid=lambda: os.getuid() + 1))
    assert environment.fallback_cache_dir() is None
