"""The search compiled, compiled with bounds checks, and uncompiled behind guards."""

from typing import Any

import pytest

from tests.property.programs.runner import run_in_subprocess
from tests.property.programs.search_results import results
from tests.property.programs.selfplay_games import play_games
from tests.support.system.skips import slow


@pytest.fixture(scope="module")
def compiled() -> dict[str, Any]:
    return results()


@pytest.mark.parametrize(
    ("arguments", "environment"),
    [
        (["guarded"], {"NUMBA_DISABLE_JIT": "1"}),
        pytest.param(
            [],
            {"NUMBA_BOUNDSCHECK": "1"},
            marks=slow("compiles for minutes what the guarded run covers", scale=2),
        ),
    ],
)
def test_every_mode_finds_the_same(compiled, arguments, environment):
    """A negative or foreign index raises."""
    other = run_in_subprocess("search_results", *arguments, **environment)
    assert other["compiled"] == (not arguments)
    assert other["visits"] == compiled["visits"]
    assert other["wins"] == compiled["wins"]
    assert other["targets"] == pytest.approx(compiled["targets"], rel=1e-4, abs=1e-7)
    assert other["forced"] == compiled["forced"] == 0


def test_uncompiled_selfplay_plays_the_same_games():
    uncompiled = run_in_subprocess("selfplay_games", "guarded", NUMBA_DISABLE_JIT="1")
    expected = play_games()
    assert not uncompiled["compiled"]
    assert len(expected["games"]) == 6
    assert uncompiled["games"] == expected["games"]
    assert uncompiled["targets"] == pytest.approx(expected["targets"], rel=1e-4, abs=1e-7)


def test_a_tree_that_does_not_play_forced_decisions_is_noticed():
    assert run_in_subprocess("search_results", "planted", NUMBA_DISABLE_JIT="1")["forced"] > 0
