"""A pytest plugin: the Python processes that tests start, and those that these start, come from a fork server.

Imports are most of the cost of a node, job or command in a test. A fork has none, but it has all modules loaded and
shares its hash seed with the other forks. `--fresh-processes` turns the server off.
"""

import socket
import subprocess
import sys
from contextlib import nullcontext

import pytest

from tests.forkserver.client import ROOT, ForkClient

# Prefixes of the tests whose processes are forks
FORKED = (
    "tests/browser/",
    "tests/conformance/test_documents.py",
    "tests/controls/",
    "tests/e2e/",
    "tests/forkserver/",
    "tests/soak/short_runs.py",
    "tests/unit/commands/test_worker_gpus.py",
    "tests/unit/jobs/test_torchrun.py::test_all_ranks_stop",
    "tests/unit/jobs/test_training_job.py",
    "tests/unit/managers/promotion/test_net_importer.py",
    "tests/unit/managers/promotion/test_warm_start.py",
    "tests/unit/p2p/api/public/test_games.py",
    "tests/unit/training/test_rounds.py",
    "tests/unit/training/test_trainer.py",
    "tests/virtual/test_peer_lists.py",
)
# Exceptions. The first two start a cluster and a loop as users do; the others observe imports, threads or /proc.
FRESH = (
    "tests/e2e/cluster/test_three_nodes.py::test_a_cluster_of_one_grows",
    "tests/e2e/jobs/test_loop_command.py::test_a_loop_is_run",
    "tests/e2e/jobs/test_fork_server.py",
    "tests/e2e/jobs/test_launcher.py",
    "tests/e2e/jobs/test_one_thread.py",
    "tests/e2e/node/test_event_loop_blocking.py",
    "tests/e2e/node/test_first_kernels.py",
    "tests/e2e/node/test_unusual_machines.py",
    "tests/e2e/jobs/test_selfplay_command.py::test_workers_end_when",
)
COST_LINE = "tests/forkserver/preload.py::preload"  # in the table of costs, so that no single test pays for it


class ForkServerPlugin:
    """Starts the server before the workers of pytest-xdist, or else before the first test that uses it."""

    def __init__(self, meter):
        self._meter = meter

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_setupnodes(self, config):
        """The workers are forks too, so the project is imported once instead of twice in each of them."""
        self._start_server(config)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_protocol(self, item):
        is_forked = item.nodeid.startswith(FORKED) and not item.nodeid.startswith(FRESH)
        if is_forked and not ForkClient.installed:
            self._start_server(item.config)
        if ForkClient.installed:
            ForkClient.installed.is_enabled = is_forked
        return (yield)

    def _start_server(self, config):
        with self._meter.measure(COST_LINE) if self._meter else nullcontext():
            connect_to_new_server(config).install()


def connect_to_new_server(config):
    """Start a server that lives until pytest ends, and wait until it has imported everything."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with theirs:
        server = subprocess.Popen(
            [sys.executable, "-m", "tests.forkserver.server", str(theirs.fileno())],
            cwd=ROOT,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            pass_fds=[theirs.fileno()],
            process_group=0,
        )
    config.add_cleanup(server.wait)
    config.add_cleanup(server.kill)
    config.add_cleanup(ours.close)
    if not ours.recv(16):
        pytest.exit("the fork server could not import the project; see above, or pass --fresh-processes")
    return ForkClient(ours)
