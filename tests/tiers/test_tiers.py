"""The tiers stay within their budgets, and the table measures what tests really cost."""

import json
import os
import subprocess
import sys

import pytest

from tests.forkserver.plugin import COST_LINE
from tests.tiers import cost_table
from tests.tiers.cost_table import (
    BUDGETS_CPU_S,
    COMPARED_LINES_MIN,
    ROOT,
    SMOKE_TESTS,
    Cost,
    file_of,
    read_table,
    scale_to_table,
    summarize,
    tier_of,
    total_cost,
)

SAMPLE = """
import subprocess, sys, pytest

def burn():
    subprocess.run([sys.executable, "-c", "import time\\nwhile time.process_time() < 0.4: pass"])

@pytest.fixture(scope="module")
def shared(): burn()
def test_child(): burn()
def test_first_user(shared): ...
def test_second_user(shared): ...
"""


def run_pytest(*arguments, folder=ROOT):
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT)}
    command = [sys.executable, "-m", "pytest", *arguments]
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False).stdout


@pytest.mark.parametrize("tier", BUDGETS_CPU_S)
def test_a_tier_fits_its_budget(tier):
    assert total_cost(read_table(), tier).cpu_s <= BUDGETS_CPU_S[tier], "make tests cheaper, or delete redundant ones"


def test_nine_tests_in_ten_are_fast():
    table = read_table()
    assert total_cost(table, "fast").cases >= 9 * total_cost(table, "slow").cases


def test_every_file_is_measured():
    files = {path.relative_to(ROOT).as_posix() for path in (ROOT / "tests").rglob("test_*.py")}
    missing = sorted(files - set(map(file_of, read_table())))
    assert not missing, f"run: make test-costs FILES='{' '.join(missing)}'"
    assert read_table().keys() >= SMOKE_TESTS


@pytest.mark.parametrize(
    ("cost", "tier"), [(Cost(1, 9, 1), "slow"), (Cost(1, 0, 30), "slow"), (Cost(100, 9, 30), "fast")]
)
def test_the_cost_per_case_decides_the_tier(cost, tier):
    assert tier_of("a.py::test_a[1]", {"a.py::test_a": cost}) == tier
    assert tier_of("a.py::test_new", {"a.py::test_a": cost}) == "fast"


def test_a_slower_host_changes_no_cost_but_a_slower_test_does():
    table = {f"a.py::test_{number}": Cost(1, 2, 1) for number in range(COMPARED_LINES_MIN)}
    measurements = [{"test": name, "cpu_s": 3, "wall_s": 1, "set_up": {name: 3}, "uses": []} for name in table]
    measurements[0]["cpu_s"] += 30
    assert scale_to_table(measurements, table) == table | {"a.py::test_0": Cost(1, 12, 1)}
    with pytest.raises(SystemExit, match="too few"):
        scale_to_table(measurements[1:], table)


def test_the_table_charges_the_fork_server_once_per_tier(tmp_path, monkeypatch):
    names = [f"tests/conftest.py::test_{number}" for number in range(COMPARED_LINES_MIN)]
    table, log = tmp_path / "costs.csv", tmp_path / "costs.jsonl"
    table.write_text("test,cases,cpu_s,wall_s\n" + "".join(f"{name},1,3,1\n" for name in names))
    measurements = [{"test": name, "cpu_s": 3, "wall_s": 1, "set_up": {}, "uses": []} for name in (*names, COST_LINE)]
    log.write_text("\n".join(map(json.dumps, measurements)))
    monkeypatch.setattr(cost_table, "TABLE", table)
    cost_table.update_table(log)
    assert read_table()[COST_LINE] == Cost(2, 6, 2)


def test_each_test_is_in_exactly_one_tier():
    def collect(*options):
        return [line for line in run_pytest("--collect-only", __file__, "-v", *options).splitlines() if "<Func" in line]

    assert sorted(collect("--tier=fast") + collect("--tier=slow")) == sorted(collect()) != []


def test_children_count_and_users_split_a_shared_fixture(tmp_path):
    (tmp_path / "conftest.py").write_text("from tests.conftest import pytest_addoption, pytest_configure\n")
    (tmp_path / "test_a.py").write_text(SAMPLE)
    run_pytest("--cost-log=log", folder=tmp_path)
    measurements = [json.loads(line) for line in (tmp_path / "log").read_text().splitlines()]
    assert measurements[0]["cpu_s"] > 0.3
    assert measurements[1]["set_up"]["shared"] > 0.3
    measurements[1]["set_up"]["shared"] = 100
    assert summarize(measurements)["test_a.py::test_second_user"].cpu_s == pytest.approx(50, abs=5)
