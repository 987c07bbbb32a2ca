"""Module paths and names of the releases that have moved."""

import os
import shutil
import subprocess
import sys
import warnings
from importlib import import_module

import pytest

from ringrift_core.released_names import ENTRIES, parse_entry
from tests.tidy import PACKAGES, ROOT, imports_of, module_name, sources

RELEASED_PROGRAMS = ("tests.contract.scenario", "tests.conformance.record_state_logs")  # they also run on releases


def run(code, *options, **keywords):
    command = [sys.executable, *options, "-c", code]
    return subprocess.run(command, capture_output=True, text=True, check=False, **keywords)


def test_every_line_of_the_table_leads_to_todays_definition():
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)
        for released in ENTRIES:
            module, (moved_to, names) = import_module(released), parse_entry(released)
            unchanged = [name for name in vars(import_module(moved_to)) if name[0] != "_"] if moved_to else []
            for name, (home, new_name) in ({name: (moved_to, name) for name in unchanged} | names).items():
                assert home not in ENTRIES or not parse_entry(home)[0], f"{home} has moved again"
                assert getattr(module, name) is vars(import_module(home))[new_name], f"{released}.{name}"
            assert not hasattr(module, "no_such_name")


def test_our_own_code_uses_no_released_name():
    existing = {module_name(path) for path in sources(*PACKAGES)}
    released = ENTRIES.keys() - existing | {f"{module}.{name}" for module in ENTRIES for name in parse_entry(module)[1]}
    paths = sources(*PACKAGES, "app", "scripts", "deploy", "benchmarks", "tests")
    used = {path: imports_of(path) & released - existing for path in paths}
    assert {
        path: names for path, names in used.items() if names and not module_name(path).startswith(RELEASED_PROGRAMS)
    } == {}


@pytest.mark.parametrize(
    ("statement", "warning"),
    [
        ("from managers.event_journal import EventJournal", "is now managers.events.event_journal"),
        ("from p2p.api.routes import route_of", "p2p.api.routes.route_of is now p2p.api.routes.find_route"),
    ],
)
def test_the_warning_names_the_importing_line_and_the_new_name(statement, warning):
    done = run(f"\n{statement}")
    assert done.returncode == 0
    assert done.stderr.startswith("<string>:2: DeprecationWarning")
    assert warning in done.stderr


def test_a_star_import_has_the_released_names():
    assert run("from config.loading import *; load, parse_override").returncode == 0


def test_a_programs_own_config_package_gets_none_of_our_modules(tmp_path):
    (tmp_path / "config").mkdir()
    (tmp_path / "config" / "__init__.py").touch()
    done = run("import p2p; import config.loading", cwd=tmp_path)
    assert "No module named 'config.loading'" in done.stderr


def test_a_folder_that_git_left_behind_does_not_hide_a_moved_package(tmp_path):
    shutil.copytree(ROOT / "managers", tmp_path / "managers")
    shutil.copytree(ROOT / "ringrift_core", tmp_path / "ringrift_core", ignore=shutil.ignore_patterns("*.pth"))
    (tmp_path / "managers" / "launcher" / "__pycache__").mkdir(parents=True)
    done = run("from managers.launcher import LocalLauncher", env=os.environ | {"PYTHONPATH": str(tmp_path)}, cwd="/")
    assert done.returncode == 0, done.stderr
