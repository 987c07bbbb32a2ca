"""The contributors' tools: JavaScript checks, the workflow, system packages and the list of skipped tests."""

import os
import subprocess
import sys

import pytest

from tests.containers.specs import run_tool
from tests.support.system.skips import NPM_TOOLS, skip_missing
from tests.tidy import ROOT, javascript


def run(*command, folder=ROOT, **variables):
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT), **variables}
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=True).stdout


def test_javascript_problems_are_reported_for_checked_files_only(tmp_path):
    if not javascript.has_tools():
        skip_missing("oxlint", NPM_TOOLS)
    (tmp_path / "exempt.js").write_text("export const size = 1;\nsize.trim();\n")
    (tmp_path / "new.js").write_text("import { size } from './exempt.js';\nconst spare = size.length;\n")
    lint, types = javascript.find_problems(["new.js"], tmp_path)
    assert "no-unused-vars" in lint
    assert "Property 'length' does not exist" in types
    assert "p2p/dashboard/settings.js" in javascript.list_checked_files()


def test_the_workflow_is_valid():
    assert not run_tool("actionlint", ROOT / ".github/workflows/ci.yml")


@pytest.mark.parametrize(
    ("target", "ci", "installs"), [("tools", "", False), ("tools", "true", True), ("system-packages", "", True)]
)
def test_system_packages_are_installed_only_in_ci_or_on_request(target, ci, installs):
    scripts = [ROOT / word for word in run("make", "--dry-run", target, CI=ci).split() if word.startswith("tests/")]
    assert any("apt-get install" in script.read_text() for script in scripts) == installs


def test_a_run_lists_its_skipped_tests_with_the_enabling_command(tmp_path):
    (tmp_path / "conftest.py").write_text("from tests.conftest import pytest_terminal_summary\n")
    (tmp_path / "test_a.py").write_text(
        "from tests.support.system.skips import skip_missing, slow\n"
        "def test_a(): skip_missing('jq')\n"
        "def test_b(): skip_missing('jq')\n"
        "@slow('an hour')\n"
        "def test_c(): ...\n"
    )
    output = run(sys.executable, "-m", "pytest", folder=tmp_path)
    assert "jq is not here. To enable: sudo make system-packages\n     2 in test_a.py\n" in output
    assert "RINGRIFT_TEST_SCALE=10 .venv/bin/pytest FILE\n     1 in test_a.py\n" in output
