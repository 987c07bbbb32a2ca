"""The schema: settings of the same thing bear the same name and default; ranges; shares."""

import re
from typing import get_args

import pytest
from pydantic import ValidationError

from ringrift_core.config.compat.retired_sections import RETIRED_SECTIONS
from ringrift_core.config.field_types import NetSize
from ringrift_core.config.node_section import default_node_id
from ringrift_core.config.schema import ALIASES, BOARD_TYPES, Settings
from ringrift_core.config.settings_catalog import all_sections, all_settings, format_yaml_value
from ringrift_core.config.settings_sections import (
    EvaluationSettings,
    PriorityWeights,
    PromotionSettings,
    RollbackSettings,
    SchedulerSettings,
    SelfplaySettings,
    TrainingSettings,
)
from ringrift_core.evaluation.gate.gauntlet import GauntletSettings
from ringrift_core.evaluation.gate.thresholds import DEFAULT_THRESHOLDS
from ringrift_core.game.board_types import BOARD_TYPES as BOARDS
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.jobs.spec import SelfplaySpec, TrainingSpec
from ringrift_core.nn.architecture_presets import ARCHS
from ringrift_core.registry import RollbackThresholds

# settings of a job whose defaults are the loop's own
OWN_DEFAULTS = {
    "sims",
    "size",
    "steps",
    "batch_size",
    "save_every",
    "precision",
    "threads",
    "search_version",
    "learning_rate",
}
SPEC_NAMES = {"batch_size": "batch", "ema_decay": "ema"}  # the documents' names for what a spec calls otherwise


@pytest.mark.parametrize(("section", "spec"), [(SelfplaySettings, SelfplaySpec), (TrainingSettings, TrainingSpec)])
def test_what_a_job_is_told_has_the_names_and_defaults_of_its_spec(section, spec):
    shared = {name: SPEC_NAMES.get(name, name) for name in section.model_fields}
    shared = {ours: theirs for ours, theirs in shared.items() if theirs in spec.model_fields}
    assert len(shared) >= 5
    for ours, theirs in shared.items():
        if ours not in OWN_DEFAULTS:
            assert section.model_fields[ours].default == spec.model_fields[theirs].default, ours


def test_every_default_is_what_a_job_may_be_told():
    for section, spec, source in (
        (SelfplaySettings(), SelfplaySpec, {"model": "heuristic"}),
        (TrainingSettings(), TrainingSpec, {"data": ["d"], "size": "nano"}),
    ):
        defaults = {SPEC_NAMES.get(name, name): value for name, value in section if value not in (None, "auto")}
        told = {name: value for name, value in defaults.items() if name in spec.model_fields}
        spec.model_validate({"game": "hex8_2p", "out": "o", "seed": 1} | source | told)


def test_thresholds_are_those_of_the_policies():
    defaults = RollbackSettings().model_dump(exclude={"enabled", "settling_seconds"})
    assert RollbackThresholds(**defaults) == RollbackThresholds()
    rates = PromotionSettings()
    assert (rates.random_win_rate, rates.heuristic_win_rate, rates.vs_previous_win_rate) == (
        DEFAULT_THRESHOLDS.random, DEFAULT_THRESHOLDS.heuristic, DEFAULT_THRESHOLDS.champion,
    )  # fmt: skip
    evaluation = EvaluationSettings()
    assert GauntletSettings().games_min == evaluation.games
    assert GauntletSettings().games_max is evaluation.games_max


def test_the_names_of_the_games_and_nets_are_those_of_the_engine():
    assert set(BOARD_TYPES) == set(BOARDS)
    assert len(CONFIG_KEYS) == 12
    assert Settings(games=tuple(map(str, CONFIG_KEYS))).games == tuple(map(str, CONFIG_KEYS))
    with pytest.raises(ValidationError):
        Settings(games=("hex8_5p",))
    assert tuple(ARCHS) == get_args(get_args(NetSize)[0])


def test_every_setting_is_described_and_has_a_range():
    for path, setting in all_settings().items():
        assert setting.meaning, path
        assert setting.allowed, path
        assert setting.default or path == "node.node_id"
    for path, meaning in all_sections().items():
        assert meaning.endswith("."), path


def test_the_documents_names_stand_for_settings_and_are_none_themselves():
    known = {*all_settings(), *all_sections()}
    assert set(ALIASES.values()) <= set(all_settings())
    assert not known & {*ALIASES, *RETIRED_SECTIONS}


def test_what_replaces_an_older_section_exists():
    named = {
        path for instead in RETIRED_SECTIONS.values() for path in re.findall(r"(?<![\w/.-])[a-z_]+[.][a-z_]+", instead)
    }
    assert named <= {*all_settings(), *all_sections()}


def test_records_are_frozen_and_refuse_what_they_do_not_know():
    with pytest.raises(ValidationError):
        Settings().seed = 2
    with pytest.raises(ValidationError):
        TrainingSettings.model_validate({"batch": 3})


@pytest.mark.parametrize("value", [True, "1", 1.5, None, float("nan")])
def test_a_whole_number_is_no_truth_text_or_fraction(value):
    with pytest.raises(ValidationError):
        TrainingSettings(steps=value)


@pytest.mark.parametrize("value", [float("nan"), float("inf"), 0, -1, 1001, True, "4"])
def test_a_number_is_finite_and_in_its_range(value):
    with pytest.raises(ValidationError):
        TrainingSettings(passes=value)


def test_scores_count_by_their_proportions():
    assert sum(dict(PriorityWeights().normalised).values()) == pytest.approx(1)
    weights = PriorityWeights(staleness=3, elo_velocity=1, curriculum=0, quality=0, data_deficit=0).normalised
    assert (weights.staleness, weights.elo_velocity, weights.quality) == (0.75, 0.25, 0)
    with pytest.raises(ValidationError, match="every weight is 0"):
        PriorityWeights(staleness=0, elo_velocity=0, curriculum=0, quality=0, data_deficit=0)


def test_the_least_shares_of_all_games_never_exceed_the_whole():
    assert SchedulerSettings().min_share_per_game(2) == 0.1
    assert SchedulerSettings().min_share_per_game(12) == 1 / 12
    assert SchedulerSettings(minimum_share=1).min_share_per_game(4) == 0.25


def test_sections_say_what_does_not_fit_together():
    with pytest.raises(ValidationError, match="add up to more than 1"):
        SelfplaySettings(previous_share=0.6, heuristic_share=0.5)
    with pytest.raises(ValidationError, match="games_max is 20, but games is 50"):
        EvaluationSettings(games_max=20)


def test_the_host_name_can_name_a_node(monkeypatch: pytest.MonkeyPatch):
    for name, node in {"gpu 1.lan": "gpu-1.lan", "": "node", "-x": "x", "\u00e4": "node", "a" * 99: "a" * 64}.items():
        monkeypatch.setattr("platform.node", lambda name=name: name)
        assert default_node_id() == node
        Settings()


def test_values_are_shown_as_yaml_has_them():
    assert [format_yaml_value(it) for it in (None, True, 0.1, 2.0, ("a", "b"), 1e-4)] == [
        "null", "true", "0.1", "2", "[a, b]", "0.0001",
    ]  # fmt: skip
