"""A setting on `auto` is a number to programs of 0.1 and 0.2, and `auto` to everything else."""

import copy
import json
import math
import pickle
from operator import attrgetter

import numpy as np
import pytest
import yaml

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
        assert (value, 2 * value, type(value + 0)) == (number, 2 * number, type(number))
        assert (value == "auto", value != "auto") == (True, False)
        assert str(get_setting(settings, path)) == "auto"


@pytest.mark.parametrize(("path", "number"), NOMINAL.items())
def test_setting_the_nominal_number_turns_auto_off(path, number):
    fixed, default = settings_with({path: number}), settings_with({})
    assert attrgetter(path)(fixed) != "auto"
    assert fixed != default
    assert fixed.model_dump() != default.model_dump()
    assert get_setting(fixed, path) != get_setting(default, path)


@pytest.mark.parametrize("path", NOMINAL)
def test_auto_is_written_as_auto(path):
    value = attrgetter(path)(Settings())
    assert {str(value), f"{value}", f"{value:>4}", "%s" % value, "" + value, value + "", value} == {"auto"}  # noqa: UP031
    for write in (repr, json.dumps, yaml.safe_dump, yaml.dump):
        assert write([value, value]) == write(["auto", "auto"])


@pytest.mark.parametrize(
    "expression",
    [
        "x * x, x + x, 1 + x, x - 1, 1000 - x, x / 7, 900 // x, x % 7, x ** 2, divmod(x, 7), -x, sum([x, x])",
        "x > 5, 5 >= x, x <= x, max(x, 999), int(x), float(x), round(x, -3), math.ceil(x), math.sqrt(x)",
        "range(x), [0] * x, '-' * x, x * '-', f'{x:,} {x:.1f}', '%d' % x",
        "(np.ones(2) * x).tolist(), np.zeros((x, 2)).shape",
    ],
)
def test_auto_is_its_number_where_text_makes_no_sense(expression):
    modules = {"math": math, "np": np}
    assert eval(expression, modules, {"x": Settings().training.steps}) == eval(expression, modules, {"x": 300})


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
