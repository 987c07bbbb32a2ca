"""This version behaves as its recording says, and finds in the data of every release what that release found."""

import json
import re

import pytest
import typer

from p2p.api.routes import ROUTES, find_route
from p2p.auth.principals import NODES
from p2p.cli.main import app
from p2p.cli.node import app as node_app
from p2p.serve.move_server import ROUTES as SERVE_ROUTES
from tests.contract.observation import find_problems
from tests.contract.releases import RECORDING, RELEASED, list_releases
from tests.contract.runner import Part, run_parts, stored_part
from tests.contract.scenario import FRESH_PARTS

RELEASES = list_releases()
NOT_COVERED = {
    "Only nodes call these.": (
        "POST /cluster/adopt", "POST /cluster/join", "POST /cluster/proof", "POST /cluster/reach",
    ),
    "Only the same version uses these: its backups, its dashboard and the machines that it rents.": (
        "GET /admin/state", "GET /dashboard/{version}/{file}", "GET /dashboard/{version}/vendor/{file}",
        "GET /package/{digest}", "ringrift-p2p guard", "GET /experiments/{id}/curves",
    ),
    "These measure the machine or compile for it, which takes too long for this test.": (
        "ringrift bench search", "ringrift bench selfplay", "ringrift bench train", "ringrift warmup",
    ),
    "Its findings and exit code depend on the machine.": ("ringrift-p2p doctor",),
}  # fmt: skip

pytestmark = pytest.mark.timeout(2400)  # the first test runs the whole scenario


@pytest.fixture(scope="module")
def results(request, tmp_path_factory):
    """Runs the parts that the selected tests need, side by side."""
    parts = {name: Part(f"{name}.run") for name in FRESH_PARTS}
    parts |= {release: stored_part(release) for release in RELEASES}
    tests = [item for item in request.session.items if item.path == request.path and "results" in item.fixturenames]
    if all(hasattr(test, "callspec") for test in tests):
        parts = {name: part for name, part in parts.items() if any(name in test.callspec.id for test in tests)}
    fork_server = request.config.pluginmanager.has_plugin("forkserver")
    return run_parts(tmp_path_factory.mktemp("contract"), parts, fork_server=fork_server)


def check(recorded, result):
    problems = find_problems(recorded, result["steps"])
    if problems or result["error"]:
        pytest.fail("\n".join([*problems, result["error"]]), pytrace=False)


@pytest.mark.parametrize("release", RELEASES)
def test_the_data_of_a_release_opens_whole(results, release):
    check(json.loads((RELEASED / release / "expected.json").read_text()), results[release])


@pytest.mark.parametrize("part", [*FRESH_PARTS, RELEASES[-1]])
def test_the_interface_is_as_recorded(results, part):
    check(json.loads(RECORDING.read_text())[part if part in FRESH_PARTS else "stored"], results[part])


def list_commands(name, command):
    children = getattr(command, "commands", {})
    if not children or command.invoke_without_command:
        yield name
    for word, child in children.items():
        yield from list_commands(f"{name} {word}", child)


def test_every_public_route_and_command_is_covered_or_listed(results):
    commands = {
        *list_commands("ringrift", typer.main.get_command(app)),
        *list_commands("ringrift-p2p", typer.main.get_command(node_app)),
    }
    uncovered = commands | {f"{route.method} {route.pattern}" for route in ROUTES if not route.principals <= NODES}
    uncovered |= {f"serve {route.method} {route.pattern}" for route in SERVE_ROUTES}
    for part, result in results.items():
        for step in result["steps"]:
            text = step.partition(": ")[2].replace("$", "")
            uncovered.discard(max((name for name in commands if f"{text} ".startswith(f"{name} ")), default=None))
            if (request := re.match(r"([A-Z]+) (/[^ ?]*)", text)) and (route := find_route(*request.groups())):
                uncovered.discard(f"{'serve ' if part == 'serve' else ''}{route.method} {route.pattern}")
    listed = {name for names in NOT_COVERED.values() for name in names}
    assert not uncovered - listed, f"add steps to tests/contract/scenario for {sorted(uncovered - listed)}"
    assert not listed - uncovered, f"remove {sorted(listed - uncovered)} from NOT_COVERED"
