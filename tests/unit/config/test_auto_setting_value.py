"""A setting on `auto` is a number to programs of 0.1 and 0.2, and `auto` to everything else."""

import copy
import pickle
from operator import attrgetter

import pytest

from ringrift_core.config.loading import load_settings
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_catalog import get_setting

NOMINAL = {
    "training.steps": 300,
    "training.batch_size": 256,
    "selfplay.sims": 16,
    "jobs.gpu_slots_per_device": 1,
    "jobs.memory_gb_max.training": 8.0,
    **{f"jobs.memory_gb_max.{kind}": 4.0 for kind in ("selfplay", "gauntlet", "part", "canary")},
}


def settings_with(overrides):
    return load_settings(overrides=overrides, environment={}).settings


@pytest.mark.parametrize(("path", "number"), NOMINAL.items())
def test_auto_computes_as_a_number_and_still_equals_auto(path, number):
    for settings in (settings_with({}), settings_with({path: "auto"})):
        value = attrgetter(path)(settings)
        assert isinstance(value, type(number))
        assert (value, 2 * value, f"{value}") == (number, 2 * number, f"{number}")
        assert (value == "auto", value != "auto") == (True, False)
        assert str(get_setting(settings, path)) == "auto"


@pytest.mark.parametrize(("path", "number"), NOMINAL.items())
def test_setting_the_nominal_number_turns_auto_off(path, number):
    fixed, default = settings_with({path: number}), settings_with({})
    assert attrgetter(path)(fixed) != "auto"
    assert fixed != default
    assert fixed.model_dump() != default.model_dump()
    assert get_setting(fixed, path) != get_setting(default, path)


def test_auto_survives_every_way_of_copying_settings():
    settings = Settings()
    training, section = settings.training, type(settings.training)
    for copied in (
        copy.deepcopy(training),
        pickle.loads(pickle.dumps(training)),
        section(**dict(training)),
        section.model_validate(training.model_dump()),
        section.model_validate_json(training.model_dump_json()),
        settings_with({"training.steps": training.steps}).training,
    ):
        assert (copied.steps, copied.steps + 0) == ("auto", 300)
        assert hash(copied) == hash(training)


def test_the_production_profile_trains_after_1500_games():
    assert load_settings(profile="production", environment={}).settings.training.trigger_threshold_games == 1500
