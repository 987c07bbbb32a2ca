"""Soaks run too rarely to notice when they break. This much is cheap enough to check in every run."""

import argparse
import re
import sys
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

import pytest

from tests.soak import environments
from tests.soak.short_runs import SHORT_RUNS, module_and_arguments
from tests.tiers.cost_table import ROOT

MAKEFILE = (ROOT / "Makefile").read_text()
# Programs that the soaks start
PARTS = ("tests.soak.harness.demo_steps", "tests.killer.__main__")


class ArgumentsAcceptedError(Exception):
    """Ends a program before it begins its work."""


def test_every_soak_has_a_short_mode():
    paths = (path for path in (ROOT / "tests/soak").rglob("*.py") if path.parent.name != "programs")
    programs = {path.stem for path in paths if re.search("^if __name__", path.read_text(), re.MULTILINE)}
    assert programs - {part.rpartition(".")[2] for part in PARTS} == SHORT_RUNS.keys() - {
        "killer_cluster",
        "killer_voters",
    }


@pytest.mark.parametrize("name", SHORT_RUNS)
def test_a_soak_is_importable_and_accepts_its_short_mode(name, tmp_path, monkeypatch):
    def parse_and_stop(parser):
        assert parser.parse_known_args()[1] == []
        raise ArgumentsAcceptedError

    words = module_and_arguments(name, tmp_path / "run")
    source = Path(import_module(words[0]).__file__).read_text()
    if "parse_args()" in source:
        monkeypatch.setattr(sys, "argv", words)
        monkeypatch.setattr(argparse.ArgumentParser, "parse_args", parse_and_stop)
        main_block = source[source.index("if __name__") :]
        with pytest.raises(ArgumentsAcceptedError):
            exec(main_block, vars(sys.modules[words[0]]) | {"__name__": "__main__"})


@pytest.mark.parametrize("module", PARTS)
def test_a_part_is_importable(module):
    import_module(module)


def test_the_makefile_names_programs_and_tests_that_exist():
    assert [name for name in re.findall(r"-m (tests\.[\w.]+)", MAKEFILE) if not find_spec(name)] == []
    assert [path for path in re.findall(r" (tests/[\w/.]+)", MAKEFILE) if not (ROOT / path).exists()] == []


@pytest.mark.parametrize("node_id", environments.TESTS)
def test_the_environments_run_tests_that_exist(node_id):
    """They name whole files or functions, because the id of a case changes with the parameters."""
    path, _, function = node_id.partition("::")
    assert (f"def {function}(" if function else "def test_") in (ROOT / path).read_text()


def test_a_target_runs_the_tests_that_both_tiers_skip():
    scaled_lines = " ".join(re.findall("RINGRIFT_TEST_SCALE.*", MAKEFILE))
    targets = tuple(str(ROOT / path) for path in re.findall(r"tests/\S+", scaled_lines))
    is_marked = re.compile(r"^(@|\w+ = )slow\(", re.MULTILINE).search
    marked = [str(path) for path in (ROOT / "tests").rglob("test_*.py") if is_marked(path.read_text())]
    assert marked
    assert [path for path in marked if not path.startswith(targets)] == []
