"""The import paths and scripts of the original service, in a checkout."""

import importlib
import runpy
import sys
import tomllib

import pytest
from setuptools import find_namespace_packages

import p2p.client
from p2p.client.documented import IMPORTS, SCRIPTS
from p2p.client.module_aliases import ALIASES, MODULE_ROWS
from tests.tidy import ROOT

PACKAGES = ("app", "scripts")
SCRIPT_ROWS = [row for row in SCRIPTS if row.documented_name.startswith("scripts/")]


@pytest.fixture(autouse=True)
def fresh_imports(monkeypatch):
    monkeypatch.syspath_prepend(ROOT)
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    yield
    for name in [name for name in sys.modules if name.partition(".")[0] in PACKAGES]:
        del sys.modules[name]


@pytest.mark.filterwarnings("ignore:app.* is deprecated")
def test_every_import_in_the_table_is_the_object_of_the_client():
    for row in IMPORTS:
        namespace = {}
        exec(f"from {row.documented_name.rpartition('.')[0]} import *", namespace)
        assert not row.available or namespace[row.short_name] is getattr(p2p.client, row.short_name)


@pytest.mark.filterwarnings("ignore:app.* is deprecated")
def test_every_available_module_has_the_names_of_the_client():
    for name in ALIASES - {name for name, row in MODULE_ROWS.items() if not row.available}:
        assert importlib.import_module(name).DataEventType is p2p.client.DataEventType


def test_a_deprecated_module_warns_at_the_line_that_imports_it():
    with pytest.warns(DeprecationWarning, match="sync_coordinator is deprecated; use .*SyncFacade") as caught:
        import app.coordination.sync_coordinator  # noqa: F401
    assert caught[0].filename == __file__


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("import app.core.ssh", "no equivalent in this version: nodes call each other over HTTP"),
        ("from app.coordination import JobReaperLoop", "its replacement: .*JOB_REAPER"),
        ("from app.coordination.event_router import get_ruoter", "cannot import name 'get_ruoter'"),
        ("import app.coordination.event_ruoter", "No module named 'app.coordination.event_ruoter'"),
    ],
)
def test_a_missing_name_is_an_import_error(statement, message):
    with pytest.raises(ImportError, match=message):
        exec(statement, {})


@pytest.mark.parametrize("row", SCRIPT_ROWS, ids=lambda row: row.documented_name)
def test_a_script_passes_its_arguments_to_the_command_in_the_table(row, monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", [row.documented_name, "--help"])
    with pytest.raises(SystemExit, match=r"^0$"):
        runpy.run_path(str(ROOT / row.documented_name), run_name="__main__")
    output = capsys.readouterr().out
    if "`ringrift-p2p`" in row.replacement:
        assert "Run a RingRift node" in output
    else:
        command = output.partition("Usage: ")[2].partition(" [")[0]
        assert f"`{command}`" in row.replacement


def test_the_wheel_has_neither_package():
    options = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["setuptools"]["packages"]["find"]
    packages = find_namespace_packages(ROOT, **options)
    assert "p2p.client" in packages
    assert set(PACKAGES).isdisjoint(packages)
