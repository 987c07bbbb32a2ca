"""A pytest plugin that runs the collected tests against mutants of the source. `make test-mutants` starts it.

Each mutant gets a fork, and the tests that reached its line in an earlier run with `--cov-context=test`. The score is
a lower bound: child processes run the unchanged source, a cache or shared fixture credits a line to its first user
alone, and some mutants do not change behaviour.
"""

import random
from collections import Counter, defaultdict
from functools import lru_cache, partial
from importlib import import_module
from pathlib import Path

import pytest
from coverage import Coverage
from hypothesis import Phase, settings
from scipy.stats import binomtest

from tests.forkserver.preload import preload
from tests.mutation.forked_tests import find_failing_test
from tests.mutation.mutants import LoadedFunctions, list_mutants
from tests.tiers.cost_table import function_of, read_table


def pytest_addoption(parser):
    parser.addoption("--mutate", action="append", type=Path, default=[], help="a source file or folder")
    parser.addoption("--mutants", type=int, help="try a random sample of this size instead of all mutants")
    parser.addoption("--mutant-seed", type=int, default=0, help="the seed of that sample")
    parser.addoption("--mutant-seconds", type=float, default=20, help="a mutant survives after passing for this long")


def pytest_sessionstart():
    """Shrinking takes long, and the failures of mutants do not belong in the database of examples."""
    settings.register_profile("mutants", deadline=None, database=None, phases=(Phase.explicit, Phase.generate))
    settings.load_profile("mutants")


def pytest_runtestloop(session):
    if session.testsfailed or not session.items:
        raise pytest.UsageError("the tests could not be collected")
    options = session.config.option
    write_line = session.config.pluginmanager.get_plugin("terminalreporter").write_line
    mutants = draw_mutants(options.mutate, options.mutants, options.mutant_seed)
    preload()
    for path in {mutant.path for mutant in mutants}:
        import_module(".".join(path.with_suffix("").parts).removesuffix(".__init__"))
    runner = MutantRunner(session.items, options.mutant_seconds, write_line)
    outcomes = defaultdict(Counter)
    for mutant in mutants:
        outcome = runner.run(mutant)
        outcomes["all"][outcome] += 1
        outcomes[mutant.kind][outcome] += 1
        if outcome != "killed":
            write_line(f"{outcome} {mutant}")
    for kind, counts in sorted(outcomes.items()):
        write_line(f"{kind}: {describe_score(counts)}")
    return True


def draw_mutants(sources, count, seed):
    paths = {path for source in sources for path in (source.rglob("*.py") if source.is_dir() else [source])}
    mutants = [mutant for path in sorted(paths) for mutant in list_mutants(path)]
    if count is not None and count < len(mutants):
        mutants = random.Random(seed).sample(mutants, count)
    return sorted(mutants, key=lambda mutant: (mutant.path, mutant.node.lineno))


def describe_score(counts):
    score = binomtest(counts["killed"], counts.total())
    low, high = score.proportion_ci(method="wilson")
    share = f"{score.statistic:.0%} ({low:.0%} to {high:.0%})"
    return f"{score.k} of {score.n} killed, {share}; {counts['unreached']} unreached"


class MutantRunner:
    """Finds a test that fails with a mutant and passes without it."""

    def __init__(self, tests, limit_s, write_line):
        self._tests = {test.nodeid: test for test in tests}
        self._limit_s = limit_s
        self._write_line = write_line
        self._case_seconds = {name: cost.wall_s / cost.cases for name, cost in read_table().items()}
        self._kills = Counter()  # by source file, function and test
        self._functions = LoadedFunctions()
        coverage = Coverage()
        coverage.load()
        if not coverage.get_data():
            raise pytest.UsageError("there is no coverage data; run the tests with --cov --cov-context=test first")
        self._contexts_by_line = lru_cache(maxsize=1)(coverage.get_data().contexts_by_lineno)

    def run(self, mutant):
        """Return "killed", "survived" or "unreached"."""
        while tests := self._select_tests(mutant):
            failed = find_failing_test(tests, partial(self._functions.activate, mutant), self._limit_s)
            if failed is None:
                return "survived"
            # The control repeats the earlier tests too, since their order alone may cause a failure.
            broken = find_failing_test(tests[: tests.index(failed) + 1])
            if broken is None:
                self._kills[mutant.path, mutant.function_line, failed] += 1
                return "killed"
            self._write_line(f"ignoring {broken.nodeid}: it also fails without a mutant")
            del self._tests[broken.nodeid]
        return "unreached"

    def _select_tests(self, mutant):
        """The tests that reach the mutant, the most promising first."""
        contexts = self._contexts_by_line(str(mutant.path.absolute())).get(mutant.node.lineno, ())
        names = {context.rpartition("|")[0] for context in contexts}

        def rank(test):
            kills = self._kills[mutant.path, mutant.function_line, test]
            test_words = {*test.path.parts, test.path.name.removeprefix("test_")}
            nearness = len(test_words.intersection(mutant.path.parts))
            return -kills, -nearness, self._case_seconds.get(function_of(test.nodeid), 0), test.nodeid

        return sorted((self._tests[name] for name in names & self._tests.keys()), key=rank)
