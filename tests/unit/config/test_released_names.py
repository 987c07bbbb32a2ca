"""Documented Python names that have moved."""

import subprocess
import sys
from importlib import import_module

import pytest
from config.released_names import MODULES, NAMES


@pytest.mark.parametrize("old", MODULES)
def test_a_module_of_the_release_is_the_new_one(old):
    sys.modules.pop(old, None)
    with pytest.warns(DeprecationWarning, match=f"{old} is now {MODULES[old]}"):
        found = import_module(old)
    new = import_module(MODULES[old])
    names = [name for name in vars(new) if not name.startswith("_")]
    assert names
    assert all(getattr(found, name) is getattr(new, name) for name in names)


@pytest.mark.parametrize("package", NAMES)
def test_a_package_of_the_release_still_offers_its_names(package):
    found = import_module(package)
    for name, module in NAMES[package].items():
        with pytest.warns(DeprecationWarning, match=f"{name} is now in {module}"):
            assert getattr(found, name) is getattr(import_module(module), name)
    with pytest.raises(AttributeError, match="no_such_name"):
        _ = found.no_such_name


def test_the_warning_names_the_line_that_imports():
    code = "import warnings; warnings.simplefilter('error')\nfrom managers.event_journal import EventJournal\n"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert "managers.event_journal is now managers.events.event_journal" in done.stderr
    assert done.returncode == 1
