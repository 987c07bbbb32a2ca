"""Fixtures for commands that run in this process, in an empty folder, against a fake node."""

import inspect
import pkgutil
import sys
from types import SimpleNamespace

import pytest

from managers.machine.node_folder import NodeFolder
from p2p.transport.client.node_client import NodeClient
from ringrift_core.config.environment import URL_VARIABLES
from tests.support.builders.cluster_state import single_node
from tests.support.system.waiting import DEADLINE_S
from tests.unit.cli.harness import FakeClock, FakeNode, run_line


@pytest.fixture
def node(monkeypatch):
    """The node behind every URL and data folder."""
    fake = FakeNode()
    monkeypatch.setattr(NodeClient, "request", fake.request)
    monkeypatch.setattr(NodeClient, "download", fake.download)
    return fake


@pytest.fixture
def patch_function(monkeypatch):
    """Replace a function for one test, given its dotted name.

    Commands import modules late. Such a module would keep the replacement for all later tests, so it is restored too.
    """
    module_count = len(sys.modules)
    patches = []

    def patch(target, replacement):
        patches.append((target.rpartition(".")[2], pkgutil.resolve_name(target), replacement))
        monkeypatch.setattr(target, replacement)

    yield patch
    for module in list(sys.modules.values())[module_count:]:
        for name, original, replacement in reversed(patches):
            if vars(module).get(name) is replacement:
                setattr(module, name, original)


@pytest.fixture
def compiled(patch_function):
    """The sets of kernels that commands have asked for."""
    kernel_sets = []
    patch_function("ringrift_core.kernel_cache.ensure_compiled", lambda kernels, _: kernel_sets.append(kernels))
    return kernel_sets


@pytest.fixture
def complete_output(monkeypatch):
    """Displays and the log wait for their writing threads, however slow the host is."""
    monkeypatch.setattr("p2p.cli.views.displays.CLOSE_S", DEADLINE_S)
    monkeypatch.setattr("p2p.node.monitoring.coordination_log.END_S", DEADLINE_S)


@pytest.fixture
def cli(node, compiled, complete_output, monkeypatch, tmp_path):
    """Run a command line in an empty folder, and check its exit code."""
    monkeypatch.setattr("gc.freeze", lambda: None)  # or the garbage of other tests would stay forever
    monkeypatch.chdir(tmp_path)
    for name in (*URL_VARIABLES, "RINGRIFT_ADMIN_TOKEN", "FORCE_COLOR", "TTY_COMPATIBLE"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("COLUMNS", "200")
    return run_line


@pytest.fixture
def clock(monkeypatch):
    fake = FakeClock()
    for name in ("events", "jobs", "nodes"):
        monkeypatch.setattr(f"p2p.cli.node_commands.{name}.time", fake)
    for name in ("rent_end_all", "rent_trial"):
        monkeypatch.setattr(f"p2p.cli.rental.{name}.time", fake)
    monkeypatch.setattr("p2p.cli.console.time", fake)
    return fake


@pytest.fixture
def stub(patch_function):
    """Replace the expensive work behind a command by its result. Returns the calls, with arguments by name."""

    def replace(target, result=None):
        function = pkgutil.resolve_name(target)
        signature = inspect.signature(function)
        calls = []

        def call(*args, **kwargs):
            arguments = signature.bind(*args, **kwargs)
            arguments.apply_defaults()
            calls.append(SimpleNamespace(**arguments.arguments))
            if isinstance(result, BaseException):
                raise result
            return result

        async def call_async(*args, **kwargs):
            return call(*args, **kwargs)

        patch_function(target, call_async if inspect.iscoroutinefunction(function) else call)
        return calls

    return replace


@pytest.fixture
def stopped_cluster(node, monkeypatch, tmp_path):
    """The state that commands look up in `tmp_path`, where no node is running."""
    cluster = single_node()
    NodeFolder(tmp_path).log.mkdir()
    for module in ("stored_node", "rental.rent_preview"):
        monkeypatch.setattr(f"p2p.cli.{module}.read_stopped_node_state", lambda _: (cluster.state, 1, ()))
    return cluster
