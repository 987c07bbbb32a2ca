"""Runs parts of the scenario, each in a process and a folder of its own."""

import gc
import json
import os
import subprocess
import sys
import traceback
from contextlib import redirect_stdout
from dataclasses import asdict, dataclass
from importlib import import_module
from multiprocessing.connection import wait
from pathlib import Path

import time_machine

from tests.contract.processes import ENTRY_POINTS, FORK, before_command, kill_tree
from tests.contract.releases import RELEASED, ROOT
from tests.contract.user import User
from tests.support.system.archives import unpack
from tests.support.system.ports import free_ports

FORK_SERVER = "--fork-server"
PARALLEL = 4  # parts spend much of their time waiting
PRELOADED = (*ENTRY_POINTS.values(), "p2p.node.running", "p2p.client", "ringrift_core.nn.formats.checkpoint")


@dataclass(frozen=True)
class Part:
    function: str  # MODULE.FUNCTION in the package `scenario`
    release: str | None = None  # the release that wrote `data`
    data: str | None = None  # an archive that is unpacked first


def stored_part(release):
    return Part("stored.run", release, str(RELEASED / release / "data.tar.xz"))


def run_parts(folder, parts, *, fork_server=False):
    """For each name in `parts`: its observations, its return value, and the traceback if it ended early."""
    environment = {
        name: value
        for name, value in os.environ.items()
        if name == "RINGRIFT_CACHE_DIR" or not name.startswith(("RINGRIFT_", "P2P_", "VAST_", "RUNPOD_"))
    }
    environment["PYTHONPATH"] = os.pathsep.join(map(str, (ROOT, ROOT / "tests" / "quick_exit")))
    environment |= {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1", "CUDA_VISIBLE_DEVICES": "", "NO_COLOR": "1"}
    plan = json.dumps({name: asdict(part) for name, part in parts.items()})
    command = [sys.executable, "-m", __name__, plan, *([FORK_SERVER] if fork_server else [])]
    # Linux divides the CPU between sessions first. In ours, busy tests would starve the nodes' low-priority children.
    with subprocess.Popen(command, cwd=folder, env=environment, start_new_session=True) as runner:
        try:
            assert runner.wait() == 0
        finally:
            if runner.poll() is None:
                kill_tree(runner.pid)
    return {name: json.loads((folder / name / "result.json").read_text()) for name in parts}


def run_part(name, part, ports):
    Path(name).mkdir()
    os.chdir(name)
    user, returned, error = User(part.release, ports), None, ""
    if part.data:
        unpack(Path(part.data), Path.cwd())
        user.names |= json.loads(Path("names.json").read_text())
        # Otherwise the stored invitations, tokens and jobs would expire as the recording ages.
        time_machine.travel(user.names["stopped_at"] + 60).start()
    module, function = part.function.split(".")
    with Path("steps.log").open("w", buffering=1) as log, redirect_stdout(log):
        try:
            returned = getattr(import_module(f"tests.contract.scenario.{module}"), function)(user)
        except Exception:  # noqa: BLE001 - the steps so far usually show the cause
            error = traceback.format_exc()
    Path("result.json").write_text(json.dumps({"steps": user.observations, "returned": returned, "error": error}))


def use_fork_server():
    """Let commands fork their children too."""
    from tests.forkserver.preload import preload
    from tests.forkserver.server import fork_own_server

    preload()
    before_command.append(fork_own_server)


def main(plan, *options):
    if FORK_SERVER in options:
        use_fork_server()
    for module in PRELOADED:
        import_module(module)
    gc.freeze()
    parts, running = json.loads(plan), {}
    ports = free_ports(2 * len(parts))
    for name, part in parts.items():
        if len(running) == PARALLEL:
            running.pop(wait(list(running))[0]).join()
        process = FORK.Process(target=run_part, args=(name, Part(**part), (ports.pop(), ports.pop())))
        process.start()
        running[process.sentinel] = process
    for process in running.values():
        process.join()


if __name__ == "__main__":
    main(*sys.argv[1:])
