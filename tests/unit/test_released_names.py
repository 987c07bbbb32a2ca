"""Module paths and names of the releases that have moved."""

import inspect
import os
import shutil
import subprocess
import sys
from importlib import import_module
from importlib.util import module_from_spec
from types import SimpleNamespace

import pytest

from managers.promotion.records import PromotionRequest
from p2p.api.routes import find_route
from ringrift_core import released_names
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.released_names import ENTRIES, parse_attributes, parse_entry
from tests.conformance.result_types import attributes
from tests.tidy import PACKAGES, ROOT, imports_of, module_name, sources

RELEASED_PROGRAMS = ("tests.contract.scenario", "tests.conformance.record_state_logs")  # they also run on releases


def run(code, *options, **keywords):
    command = [sys.executable, *options, "-c", code]
    return subprocess.run(command, capture_output=True, text=True, check=False, **keywords)


def test_every_line_of_the_table_leads_to_todays_definition():
    for released in ENTRIES:
        module = import_module(released)
        moved_to, names = parse_entry(released)
        unchanged = [name for name in vars(import_module(moved_to)) if name[0] != "_"] if moved_to else []
        for name, (home, new_name) in ({name: (moved_to, name) for name in unchanged} | names).items():
            assert home not in ENTRIES or not parse_entry(home)[0], f"{home} has moved again"
            assert getattr(module, name) is vars(import_module(home))[new_name], f"{released}.{name}"
        for class_name, _, present_name in parse_attributes(released):
            assert present_name.partition(".")[0] in attributes(vars(module)[class_name]), class_name
        assert not hasattr(module, "no_such_name")


def test_released_attributes_read_fields_properties_and_methods():
    route = find_route("GET", "/status")
    assert route.answer is route.response
    request = PromotionRequest.of(ConfigKey("hex8", 3), "a.pth")
    assert request.key == ConfigKey("hex8", 3)
    assert "key" not in request.model_dump()


def test_functions_that_only_early_releases_document_keep_their_parameters():
    for module, name, parameters in (
        ("p2p.membership.recovery", "recover", ["found", "at"]),
        ("ringrift_core.game.rules.entries", "legal_decisions", ["g", "s", "w", "out"]),
        ("ringrift_core.game.rules.phases", "advance", ["g", "s", "w", "out"]),
    ):
        assert list(inspect.signature(getattr(import_module(module), name)).parameters) == parameters


def test_our_own_code_uses_no_released_name():
    existing = {module_name(path) for path in sources(*PACKAGES)}
    released = ENTRIES.keys() - existing | {f"{module}.{name}" for module in ENTRIES for name in parse_entry(module)[1]}
    paths = sources(*PACKAGES, "app", "scripts", "deploy", "benchmarks", "tests")
    used = {path: imports_of(path) & released - existing for path in paths}
    assert {
        path: names for path, names in used.items() if names and not module_name(path).startswith(RELEASED_PROGRAMS)
    } == {}


def test_released_imports_are_silent():
    done = run("from config.loading import load; from ringrift_core.typed_text import keyword", "-W", "error")
    assert (done.returncode, done.stderr) == (0, "")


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


@pytest.fixture
def finder(monkeypatch):
    """A newly installed finder for a table in which `old.moved` is now `json`."""
    entries = {
        "old.moved": " json\n  parse loads",
        "old.kept": "\n  parse json:loads\n  Net.arch size",
        "foreign.moved": " json",
    }
    monkeypatch.setattr(released_names, "ENTRIES", entries)
    monkeypatch.setattr(released_names, "FINDER", released_names.ReleasedNames())
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    monkeypatch.setitem(sys.modules, "old", SimpleNamespace(__path__=[]))
    released_names.install_released_names("old")
    return sys.meta_path[0]


def load_released(finder, name, folder):
    spec = finder.find_spec(name, [str(folder)])
    module = module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def test_a_moved_module_lists_its_former_and_its_public_names(finder, tmp_path):
    (tmp_path / "moved").mkdir()
    module = load_released(finder, "old.moved", tmp_path)
    assert module.parse(module.dumps([1])) == [1]
    assert {"parse", "dumps"} <= set(dir(module))
    assert not hasattr(module, "__path__")
    assert finder.find_spec("foreign.moved", []) is finder.find_spec("old.unknown", []) is None


def test_a_module_in_its_place_gains_only_its_former_names(finder, tmp_path):
    (tmp_path / "kept.py").write_text("class Net: size = 'nano'")
    module = load_released(finder, "old.kept", tmp_path)
    assert (module.parse("1"), module.Net.arch) == (1, "nano")
    assert not hasattr(module, "__all__")
