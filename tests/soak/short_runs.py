"""The short mode of every soak program: `make soak-short`, or some of them with `SOAKS='NAME ...'`.

A short run shows that the program still works; it is too short to prove much about the product. A program without
options here has a single scenario, and runs whole.
"""

import os
import re
import signal
import subprocess
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

import pytest

from tests.soak.servers import require_hosts
from tests.support.system.waiting import DEADLINE_S

ON_LOOPBACK = (
    "tests.killer cluster FOLDER --kills 1",  # the tiers run the kinds that are not here
    "tests.killer voters FOLDER --kills 1",
    "tests.soak.backups FOLDER 4",
    "tests.soak.dashboard_cluster FOLDER",
    "tests.soak.dashboard_games FOLDER --games 1",
    "tests.soak.environments FOLDER",
    "tests.soak.experiment_guests FOLDER",
    "tests.soak.experiments FOLDER --experiments 1",
    "tests.soak.first_minutes FOLDER --runs 1 --compiled",
    "tests.soak.full_rate FOLDER --minutes 2",
    "tests.soak.manager_methods",
    "tests.soak.measurements.cheating_guests FOLDER --lie random --minutes 5",
    "tests.soak.measurements.many_guests FOLDER 3 --seconds 5",
    "tests.soak.measurements.many_nodes FOLDER 4 --seconds 6",
    "tests.soak.measurements.month_old_node FOLDER 10",
    "tests.soak.measurements.shard_day FOLDER",
    "tests.soak.measurements.shared_training FOLDER --pairs 1 --games 100 --steps 600",
    "tests.soak.measurements.summary_cost",
    "tests.soak.node_soak --minutes 0.5 --clients 20",
    "tests.soak.peer_lists FOLDER --every 24",
    "tests.soak.planted_problems FOLDER --cause disk",
    "tests.soak.proxied_dashboard FOLDER --servers nginx --plies 2",
    "tests.soak.quiet_cluster FOLDER --minutes 10",
    "tests.soak.rented_budget FOLDER --cases never-join",
    "tests.soak.settings_elections FOLDER --nodes 3 --kills 1",
    "tests.soak.slurm_loop FOLDER",
    "tests.soak.stopped_raft FOLDER --minutes 1 --least-share 0.8",  # the killed job's restart weighs more
)
IN_NAMESPACES = (
    "tests.soak.containers FOLDER compose",
    "tests.soak.ddp_faults FOLDER ranks",
    "tests.soak.ddp_nodes FOLDER host",
    "tests.soak.debian FOLDER --parts services",
    "tests.soak.measurements.broadcast_speed FOLDER --receivers 2 --mib 2 --ways spread",
    "tests.soak.measurements.distribution_faults FOLDER",
    "tests.soak.mixes FOLDER --seeds 1",
    "tests.soak.rented_cluster FOLDER --short",
    "tests.soak.rented_from_laptop FOLDER --cases short",
    "tests.soak.rented_from_node FOLDER --cases wrong-address",
    "tests.soak.rented_night FOLDER --sleep-seconds 10 --short",
    "tests.soak.rollout FOLDER",
    "tests.soak.servers FOLDER --orders abc",
    "tests.soak.slurm_shared_disk FOLDER --minutes 5",
    "tests.soak.sync_strategies FOLDER --parts strategies",
)


def name_of(command):
    """Such as `backups` or `killer_voters`."""
    program = re.split(" FOLDER| --", command)[0]
    return program.rpartition(".")[2].replace(" ", "_")


SHORT_RUNS = {name_of(command): command for command in (*ON_LOOPBACK, *IN_NAMESPACES)}


def module_and_arguments(name, folder):
    return [str(folder) if word == "FOLDER" else word for word in SHORT_RUNS[name].split()]


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("name", SHORT_RUNS)
def test_soak(name):
    if SHORT_RUNS[name] in IN_NAMESPACES:
        require_hosts()
    # Unlike pytest's folders, this one is open to the system users of some soaks. It stays after a failure.
    folder = Path(tempfile.mkdtemp(prefix="soak-"))
    folder.chmod(0o755)
    print(f"running in {folder}")
    words = module_and_arguments(name, folder / "run")
    with subprocess.Popen([sys.executable, "-m", *words], process_group=0) as soak:
        try:
            assert soak.wait() == 0
        finally:
            soak.send_signal(signal.SIGINT)  # it removes its nodes and namespaces
            with suppress(subprocess.TimeoutExpired):
                soak.wait(DEADLINE_S)
            with suppress(ProcessLookupError):
                os.killpg(soak.pid, signal.SIGKILL)
    subprocess.run(["rm", "-rf", "--one-file-system", folder], check=False)  # some soaks mount folders in it
