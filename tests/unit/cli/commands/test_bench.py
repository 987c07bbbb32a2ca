"""`ringrift bench` compiles the kernels before it measures, and prints the report."""

import json

import pytest


@pytest.mark.parametrize(
    ("name", "option", "values"),
    [("search", "--sims 4", [4]), ("train", "--size small", ["small"])],
)
def test_a_benchmark_measures_two_cases_unless_an_option_names_one(cli, stub, compiled, name, option, values):
    runs = stub(f"ringrift_core.commands.bench.{name}.bench_{name}", {"speed": 5})
    stub(f"ringrift_core.commands.bench.{name}.format_{name}_report", "speed: 5")
    assert cli(f"bench {name}").stdout == "speed: 5\n"
    assert json.loads(cli(f"bench {name} {option} --json").stdout) == {"speed": 5}

    default_cases, chosen_cases = (value for run in runs for value in vars(run).values() if isinstance(value, list))
    assert (len(default_cases), chosen_cases) == (2, values)
    assert compiled


def test_selfplay_is_measured_for_the_games_sizes_and_ways_that_are_named(cli, stub, compiled):
    runs = stub("ringrift_core.commands.bench.selfplay.bench_selfplay", [])
    cli("bench selfplay")
    cli("bench selfplay --game all --size small")
    options = "--game Hex8-2P,square8_4p --search-on cuda --search-on cores --threads 8 --search-version 2"
    report = json.loads(cli(f"bench selfplay {options} --json").stdout)

    default, every, chosen = runs
    assert (default.games, default.sizes, default.placements) == (["hex8_2p"], ["micro", "nano"], ["auto"])
    assert (len(every.games), every.sizes, chosen.placements) == (12, ["small"], ["cuda", "cores"])
    assert (report["game"], report["threads"], report["search_version"]) == ("hex8_2p,square8_4p", 8, 2)
    assert compiled
    cli("bench selfplay --search-on gpu", 2)
    cli("bench selfplay --game all --num-players 3", 2)
