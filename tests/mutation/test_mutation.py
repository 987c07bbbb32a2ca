"""The mutation score is zero for worthless tests, and full for thorough ones."""

import os
import subprocess
import sys

import pytest

from tests.mutation.mutants import list_mutants
from tests.tiers.cost_table import ROOT

SOURCE = """
import warnings
from functools import cache

@cache
def cost(hours, price):
    if hours < 0 or price < 0:
        raise ValueError
    if price == 0:
        warnings.warn("free")
    return hours * price
"""
TESTS = """
import pytest
import unchecked
from checked import cost

@pytest.mark.filterwarnings("error")
def test_thorough():
    assert cost(2, 3) == 6
    pytest.raises(ValueError, cost, -1, 3)
    pytest.raises(ValueError, cost, 2, -1)
    pytest.raises(UserWarning, cost, 2, 0)

def test_without_assertions():
    try:
        unchecked.cost(2, 3)
    except ValueError:
        pass

def test_without_isolation():
    is_first = unchecked.cost.cache_info().misses == 0
    unchecked.cost(1, 1)
    assert is_first
"""


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
def test_only_a_test_that_tells_a_mutant_from_the_source_kills_it(tmp_path):
    def run_pytest(*options):
        environment = os.environ | {"PYTHONPATH": str(ROOT), "COVERAGE_CORE": "ctrace"}
        command = [sys.executable, "-m", "pytest", *options]
        return subprocess.run(
            command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
        ).stdout

    (tmp_path / "checked.py").write_text(SOURCE)
    (tmp_path / "unchecked.py").write_text(SOURCE)
    (tmp_path / "test_cost.py").write_text(TESTS)
    run_pytest("--cov=.", "--cov-context=test")
    report = run_pytest("-p", "tests.mutation.plugin", "--mutate=checked.py", "--mutate=unchecked.py")
    assert "all: 7 of 14 killed" in report
    assert report.count("survived unchecked.py") == 5
    assert "unreached unchecked.py:8: raise ValueError -> pass" in report
    assert "ignoring test_cost.py::test_without_isolation" in report


@pytest.mark.parametrize(
    ("statement", "mutated"),
    [
        ("return 'é', a - b", ["return 'é', (a + b)"]),
        ("return min(a, b)", ["return max(a, b)"]),
        ("return a and b", ["return (b)", "return (a)"]),
        ("return [a for a in b if a]", ["return [a for a in b if (not (a))]"]),
        ("a.close(\n)", ["pass"]),
        ("logger.info(a)", []),
        ("assert a or b", []),
    ],
)
def test_a_mutant_changes_one_expression_or_statement(tmp_path, statement, mutated):
    path = tmp_path / "source.py"
    path.write_text(f"def f(a, b): {statement}\n", encoding="utf-8")
    sources = [mutant.source().decode() for mutant in list_mutants(path)]
    assert sources == [f"def f(a, b): {changed}\n" for changed in mutated]
