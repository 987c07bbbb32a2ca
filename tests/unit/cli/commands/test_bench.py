"""`ringrift bench` compiles the kernels before it measures, and prints the report."""

import json

import pytest


@pytest.mark.parametrize(
    ("name", "option", "values"),
    [("search", "--sims 4", [4]), ("selfplay", "--size small", ["small"]), ("train", "--size small", ["small"])],
)
def test_a_benchmark_measures_two_cases_unless_an_option_names_one(cli, stub, compiled, name, option, values):
    runs = stub(f"ringrift_core.commands.bench.{name}.bench_{name}", {"speed": 5})
    stub(f"ringrift_core.commands.bench.{name}.format_{name}_report", "speed: 5")
    assert cli(f"bench {name}").stdout == "speed: 5\n"
    assert json.loads(cli(f"bench {name} {option} --json").stdout) == {"speed": 5}

    default_cases, chosen_cases = (value for run in runs for value in vars(run).values() if isinstance(value, list))
    assert (len(default_cases), chosen_cases) == (2, values)
    assert compiled
