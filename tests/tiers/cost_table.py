"""The table of what each test costs, and the tier that follows from it.

`make test-costs` measures tests and updates the table through `python -m tests.tiers.cost_table LOG`. A line is a test
function with all its cases, or `FILE::*` for the cheapest tests of a file together. A test without a line is fast.
"""

import csv
import json
import sys
from collections import Counter, defaultdict
from pathlib import Path
from statistics import median
from typing import NamedTuple

from tests.forkserver.plugin import COST_LINE

ROOT = Path(__file__).parents[2]
TABLE = Path(__file__).with_name("costs.csv")
FAST_CPU_S = 0.11  # per case
FAST_WALL_S = 3.0  # per case; a test that only waits still occupies a worker
LISTED_CPU_S = 0.2  # a fast function that costs less has no line of its own
COMPARED_LINES_MIN = 15  # to tell a slower host from slower tests
BUDGETS_CPU_S = {"fast": 260, "slow": 1800}  # in the table's seconds; docs/measurements.md relates them to a host
# Fast whatever they cost, so that `make test` also runs real processes
SMOKE_TESTS = frozenset(
    {
        "tests/e2e/cluster/test_three_nodes.py::test_a_cluster_of_one_grows_to_three_keeps_what_it_knows_and_outlives_its_leader",
        "tests/e2e/faults/test_killed_loop.py::test_a_loop_that_is_killed_goes_on_and_has_all_that_it_acknowledged",
        "tests/e2e/jobs/test_loop_command.py::test_a_loop_is_run_asked_halted_resumed_and_ended",
        "tests/controls/test_worthless_nets.py::test_ringrift_gate_refuses_random_weights",
        "tests/unit/jobs/test_rating_job.py::test_a_rating_stores_its_games_and_resumes_without_playing_them_again",
    }
)
# Also fast whatever they cost: tests of whole nodes on virtual time that guard the wiring and the deadlines
WIRING_FILES = frozenset(
    {
        "tests/unit/managers/promotion/test_uploads.py",
        "tests/unit/managers/state/test_migrations.py",
        "tests/unit/p2p/node/test_orchestrator.py",
        "tests/virtual/test_cluster_settings.py",
        "tests/virtual/test_conditions.py",
        "tests/virtual/test_member_lifecycle.py",
        "tests/virtual/test_tokens.py",
        "tests/virtual/test_upgrade.py",
    }
)


class Cost(NamedTuple):
    cases: int = 0
    cpu_s: float = 0.0
    wall_s: float = 0.0

    def plus(self, other):
        return Cost(*map(sum, zip(self, other, strict=True)))


def function_of(node_id):
    return node_id.partition("[")[0]


def file_of(node_id):
    return node_id.partition("::")[0]


def tier_of(node_id, table):
    name = function_of(node_id)
    cost = table.get(name, Cost())
    is_cheap = cost.cpu_s <= FAST_CPU_S * cost.cases and cost.wall_s <= FAST_WALL_S * cost.cases
    return "fast" if is_cheap or name in SMOKE_TESTS or file_of(name) in WIRING_FILES else "slow"


def total_cost(table, tier):
    total = Cost()
    for name, cost in table.items():
        if tier_of(name, table) == tier:
            total = total.plus(cost)
    return total


def read_table():
    lines = csv.DictReader(TABLE.read_text().splitlines())
    return {line["test"]: Cost(int(line["cases"]), float(line["cpu_s"]), float(line["wall_s"])) for line in lines}


def summarize(measurements, slowdown=1.0):
    """The table for the lines of a CpuMeter's log. The tests of a file that use a shared fixture split its cost."""
    fixture_seconds = Counter()
    users = Counter()
    for test in measurements:
        file = file_of(test["test"])
        fixture_seconds.update({(file, name): seconds for name, seconds in test["set_up"].items()})
        users.update((file, name) for name in {*test["uses"], *test["set_up"]})

    functions = defaultdict(Cost)
    for test in measurements:
        fixtures = {(file_of(test["test"]), name) for name in (*test["uses"], *test["set_up"])}
        cpu_s = test["cpu_s"] + sum(fixture_seconds[fixture] / users[fixture] for fixture in fixtures)
        name = function_of(test["test"])
        functions[name] = functions[name].plus(Cost(1, cpu_s / slowdown, test["wall_s"]))

    table = defaultdict(Cost)
    for name, cost in functions.items():
        is_listed = cost.cpu_s >= LISTED_CPU_S or tier_of(name, functions) == "slow"
        line = name if is_listed else f"{file_of(name)}::*"
        table[line] = table[line].plus(cost)
    return dict(table)


def scale_to_table(measurements, table):
    """Like `summarize`, in the table's seconds. The median line is taken to cost what it did before."""
    measured = summarize(measurements)
    known = [name for name in measured.keys() & table.keys() if measured[name].cases == table[name].cases]
    ratios = [measured[name].cpu_s / table[name].cpu_s for name in known if table[name].cpu_s >= LISTED_CPU_S]
    if len(ratios) < COMPARED_LINES_MIN:
        sys.exit("too few of the measured tests are in the table to estimate this host's speed; measure more files")
    slowdown = median(ratios)
    print(f"this host takes {slowdown:.2f} times the table's CPU seconds, by {len(ratios)} lines")
    return summarize(measurements, slowdown)


def read_measurements(log):
    """The lines of one run's log. That run starts one fork server, whereas each tier starts its own."""
    lines = [json.loads(line) for line in log.read_text().splitlines()]
    tests = [line for line in lines if line["test"] != COST_LINE]
    server_starts = [line for line in lines if line["test"] == COST_LINE]
    return tests + server_starts * len(BUDGETS_CPU_S)


def update_table(log):
    """Replace the lines of the files that were measured, and drop those of deleted files."""
    measured = scale_to_table(read_measurements(log), read_table())
    files = set(map(file_of, measured))
    kept = {name: cost for name, cost in read_table().items() if file_of(name) not in files}
    lines = [
        f"{name},{cost.cases},{cost.cpu_s:.2f},{cost.wall_s:.1f}\n"
        for name, cost in sorted((kept | measured).items())
        if (ROOT / file_of(name)).exists()
    ]
    TABLE.write_text("".join(["test,cases,cpu_s,wall_s\n", *lines]))
    for tier, budget in BUDGETS_CPU_S.items():
        total = total_cost(read_table(), tier)
        print(f"{tier}: {total.cases} tests, {total.cpu_s:.0f} of {budget} CPU seconds")


if __name__ == "__main__":
    update_table(Path(sys.argv[1]))
