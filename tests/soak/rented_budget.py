"""`rent --budget` with real nodes and a fake Vast.ai on loopback: money is spent only while nets get stronger.

python -m tests.soak.rented_budget FOLDER [--cases NAME ...]

never-join and crashes (of training) must end by themselves, name the reason, have at most two machines and spend at
most a tenth of the budget. trial runs `rent --trial`. learns must add machines, and Ctrl-C must then leave nothing
rented. Each case prints a line of JSON; the exit code is 1 if any fails. A night without gains takes ten hours, so
only tests/sim/budget_nights.py runs one.

The machines have one core and no GPU, so the GPU check is skipped. The gate and the rules for gains are the defaults.
"""

import argparse
import asyncio
import json
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path

from managers.deciders.learning.rating_scheduler import choose_match_lengths
from managers.machine.node_folder import NodeFolder
from managers.rental.ledger import Ledger, RentalEndCause
from managers.rental.ledger_storage import read_ledger
from p2p.rental.own_machine import URL
from tests.clouds.market import Host, RentedMachine
from tests.clouds.provider_server import KEY, own_key
from tests.soak.harness.rented_hosts import LoopbackHosts
from tests.soak.harness.rented_machines import FIXED, Owner, RentedMachines
from tests.soak.programs import crashing_trainer_node
from tests.support.system.ports import free_ports

MACHINES = 10
DOLLARS_PER_HOUR = 0.4
BUDGET_HOURS = 3  # shorter than a night, which makes the limit on spending stricter
BUDGET_DOLLARS = round(MACHINES * DOLLARS_PER_HOUR * BUDGET_HOURS)
DEADLINE_S = 5400.0
POLL_S = 1.0


class SelfEndingHosts(LoopbackHosts):
    """Nodes on free ports, with the variables that let a machine call the fake provider about itself."""

    def __init__(self) -> None:
        self.owner = {"host": "127.0.0.1", "port": free_ports(1)[0]}

    def at(self, machine: RentedMachine):
        ordered = machine.order.environment
        assert ordered[URL].startswith("http://127.0.0.1:")
        identity = {"CONTAINER_ID": machine.machine_id, "RENTAL_KEY": own_key(machine.machine_id)}
        return [], ["--host", "127.0.0.1", "--port", str(free_ports(1)[0])], {**ordered, **identity}


class ComputingMachines(RentedMachines):
    settings = (*(setting for setting in FIXED if "disable_local_tasks" not in setting), "node.cores=1")
    starts_nodes = True  # otherwise machines run at their full price, as after a failed installation

    def _begin(self, machine: RentedMachine) -> None:
        if self.starts_nodes:
            super()._begin(machine)


class Run:
    """One `rent` command, which learns square8_2p from scratch."""

    def __init__(self, cloud: ComputingMachines) -> None:
        self.cloud = cloud
        self.process = None
        plan = {"machines": [{"provider": "vast", "gpus": 0}], "max_nodes": MACHINES, "max_dollars_per_hour": 6}
        times = {"start_minutes": 10, "lag_seconds": 60, "proof_seconds": 6, "drain_minutes": 1, "check_seconds": 5}
        self.owner = Owner(cloud.folder / "owner", cloud, follow_gains=True, **plan, **times)
        self.settings = self.owner.settings
        self.settings |= {"profile": "demo", "rental": self.settings["rental"] | {"runpod_url": cloud.url}}

    def shorten_runs(self) -> None:
        """Train briefly on few games, for cases in which the amount of training cannot matter."""
        self.settings["selfplay"] = {"bootstrap_games": 100}
        self.settings["training"] = {"trigger_threshold_games": 1, "bootstrap_steps": 10, "steps": 10, "batch_size": 32}

    def start(self, *options: str) -> None:
        self.process = self.owner.start("--budget", str(BUDGET_DOLLARS), *options)

    @property
    def output(self) -> str:
        return self.owner.folder.with_suffix(".log").read_text()

    @property
    def ledger(self) -> Ledger | None:
        return read_ledger(NodeFolder(self.owner.folder).rental)

    @property
    def peak_machines(self) -> int:
        """The most machines that have existed at one time, according to the provider."""
        machines = self.cloud.market.every.values()
        counts = (sum(other.made_at <= new.made_at < other.ended_at for other in machines) for new in machines)
        return max(counts, default=0)

    async def wait_for(self, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + DEADLINE_S
        while not condition():
            assert self.process.poll() is None, f"the command has exited: {self.output[-500:]}"
            assert time.monotonic() < deadline, f"nothing was decided within {DEADLINE_S:.0f} s"
            await asyncio.sleep(POLL_S)

    async def wait_for_end_or_growth(self) -> None:
        await self.wait_for(lambda: "are unspent" in self.output or self.peak_machines > 2)

    async def wait_for_exit(self) -> int:
        return await asyncio.to_thread(self.process.wait, DEADLINE_S)

    async def expect_cheap_end(self, cause: RentalEndCause, text: str) -> None:
        await self.wait_for_end_or_growth()
        assert self.peak_machines == 2, f"{self.peak_machines} machines were rented at one time"
        end = self.ledger.end
        assert end is not None, "the whole budget was spent"
        assert end.cause is cause, f"renting ended with {end.cause}"
        assert text in self.output.rpartition("renting has ended: ")[2], f"the last message lacks {text!r}"
        assert not self.cloud.market.existing(), "machines are left"
        assert self.cloud.market.dollars() <= BUDGET_DOLLARS / 10, "more than a tenth of the budget was spent"


async def never_join(run: Run) -> None:
    run.cloud.starts_nodes = False
    run.settings["rental"]["start_minutes"] = 0.2
    run.start()
    await run.expect_cheap_end(RentalEndCause.PROOF_FAILED, "did not join the cluster")


async def crashes(run: Run) -> None:
    """Only the cluster's training jobs crash, so the machines pass the proof."""
    run.cloud.program = crashing_trainer_node.MODULE
    run.shorten_runs()
    run.start()
    await run.expect_cheap_end(RentalEndCause.LEARNING_BROKEN, "training jobs are failing")
    assert crashing_trainer_node.ERROR in run.output.rpartition("renting has ended: ")[2], "the error is not shown"


async def trial(run: Run) -> None:
    run.start("--trial")
    await run.expect_cheap_end(RentalEndCause.TRIAL_FINISHED, "the trial has passed")
    assert await run.wait_for_exit() == 0, "the command failed"
    report = (run.owner.folder / "rental-trial.txt").read_text()
    assert "destroyed itself" in report, "no machine destroyed itself"
    assert KEY not in report, "the report has the API key"


async def learns(run: Run) -> None:
    # The demo's ratings are too short to show a gain.
    run.settings["evaluation"] = {"rating_games": choose_match_lengths("square8_2p").opponent}
    run.start()
    await run.wait_for_end_or_growth()
    assert run.peak_machines > 2, "no machines were added"
    assert run.ledger.end is None, "renting was stopped"
    run.process.send_signal(signal.SIGINT)
    await run.wait_for_exit()
    assert not run.cloud.market.existing(), "Ctrl-C has left machines"


CASES = {"never-join": never_join, "crashes": crashes, "trial": trial, "learns": learns}


async def run_case(name: str, folder: Path) -> bool:
    """Run a case and print its figures. Return whether it passed."""
    hosts = [Host(f"h{number}", DOLLARS_PER_HOUR, gpu="", gpus=0) for number in range(2 * MACHINES)]
    started_at = time.monotonic()
    error = None
    async with ComputingMachines(folder, hosts, places=SelfEndingHosts()) as cloud:
        run = Run(cloud)
        try:
            await CASES[name](run)
        except AssertionError as failure:
            error = str(failure)
        finally:
            if run.process is not None:
                run.process.terminate()
                await run.wait_for_exit()
        end = run.ledger and run.ledger.end
        figures = {
            "case": name,
            "error": error,
            "seconds": round(time.monotonic() - started_at),
            "peak_machines": run.peak_machines,
            "budget_share": round(cloud.market.dollars() / BUDGET_DOLLARS, 4),
            "end": end and end.reason,
        }
    print(json.dumps(figures), flush=True)
    return error is None


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES))
    options = parser.parse_args()
    results = []
    for name in options.cases:
        folder = options.folder.absolute() / name
        folder.mkdir(parents=True)
        results.append(asyncio.run(run_case(name, folder)))
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
