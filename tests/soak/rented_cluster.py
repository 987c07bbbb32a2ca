"""A cluster of 12 rented machines from one command, under scripted faults, until its budget is used up.

`python -m tests.soak.rented_cluster FOLDER`, as root: a line for each event, exit code 1 if anything is wrong.
The nodes are real ones that compute nothing, each on a host of its own whose router maps its port (tests/hosts). It
takes a quarter of an hour.
"""

import argparse
import asyncio
import subprocess
import sys
import time
from pathlib import Path

from managers.rental.cost_report import CostReport
from tests.clouds.market import CallFault, Host, StartBehavior
from tests.soak.harness.rented_hosts import NamespaceHosts
from tests.soak.harness.rented_machines import Owner, RentedMachines, joined

SIZE = 12
DOLLARS = 20.0  # an hour of a machine: so much that the budget ends in minutes
BUDGET = 45.0
GROWN_S = 600.0
LOOKS_MAX = 30_000  # for the next order
ENDED_S = 1200.0
RENT = "PUT /api/v0/asks/"  # the call that rents a machine
STUCK, FAILING = "h1", "h2"


def tell(what: str, costs: CostReport | None = None) -> None:
    """One line."""
    now = "" if costs is None else f": {joined(costs)} of {len(costs.machines)} joined, {costs.dollars:.2f} dollars"
    print(f"{time.strftime('%H:%M:%S')} {what}{now}", flush=True)


async def killed_while_it_rents(owner: Owner, cloud: RentedMachines, process: "subprocess.Popen[bytes]"):
    """Kill the renting node during its next order, and type the same command again."""
    before = sum(it.startswith(RENT) for it in cloud.calls)
    for _ in range(LOOKS_MAX):
        if sum(it.startswith(RENT) for it in cloud.calls) > before:
            break
        await asyncio.sleep(0.01)
    process.kill()
    process.wait()
    return owner.start()


async def life(folder: Path, *, is_short: bool) -> None:
    """AssertionError if the cluster does not grow, does not survive, or does not end."""
    hosts = [Host(f"h{at}", dollars_per_hour=DOLLARS + at / 100) for at in range(2 * SIZE)]
    with NamespaceHosts([it.host for it in hosts], "vast") as places:
        await grown_and_ended(RentedMachines(folder, hosts, "vast", places), is_short=is_short)


async def grown_and_ended(machines: RentedMachines, *, is_short: bool) -> None:
    """The same, with the machines of an account."""
    async with machines as cloud:
        market = cloud.market
        market.hosts[STUCK].start, market.hosts[FAILING].start = StartBehavior.HANGS, StartBehavior.FAILS
        market.script("rent", None, CallFault.LOST, CallFault.TAKEN, CallFault.BUSY, None, CallFault.HALF_MADE)
        market.script(
            "machines",
            None,
            CallFault.RETIRED,
            CallFault.BUSY,
            None,
            CallFault.CUT,
            CallFault.RETIRED,
            CallFault.BROKEN,
        )
        market.script("offers", CallFault.BUSY, None, CallFault.BROKEN)
        market.script("destroy", CallFault.IGNORED, CallFault.LOST, CallFault.BUSY)
        wish = {"provider": "vast", "gpu": "RTX 4090", "max_dollars_per_hour": 1.1 * DOLLARS}
        limits = {"budget_dollars": BUDGET, "max_nodes": SIZE, "max_dollars_per_hour": 1.2 * SIZE * DOLLARS}
        times = {"start_minutes": 3.0, "idle_minutes": 60.0, "proof_seconds": 5.0}
        owner = Owner(cloud.folder / "owner", cloud, machines=[wish], **limits, **times)
        process = owner.start()
        try:
            tell("one command")
            costs = await owner.until(lambda it: joined(it) >= 3, GROWN_S)
            tell("it grows", costs)
            if is_short:
                return
            process = await killed_while_it_rents(owner, cloud, process)
            tell("the renting node was killed during an order")
            costs = await owner.until(lambda it: joined(it) == SIZE, GROWN_S)
            tell("all are there", costs)
            await disturbed(owner, cloud)
            await owner.until(lambda it: it.nothing_left and it.dollars > BUDGET / 2, ENDED_S)
            costs = await owner.cost_report()
            tell(f"nothing is left; the true bill is {market.dollars():.2f} dollars", costs)
            assert market.existing() == [], "machines are left"
            assert market.dollars() <= BUDGET, "the budget was exceeded"
        finally:
            process.terminate()
            process.wait()


async def disturbed(owner: Owner, cloud: RentedMachines) -> None:
    """Machines are outbid, lost and dearer than before; others come in their place."""
    outbid, lost, dear = cloud.market.computing()[:3]
    cloud.market.outbid(outbid.machine_id, back_s=20.0)
    cloud.market.lose(lost.machine_id)
    dear.dollars_per_hour *= 2
    tell(f"{outbid.order.name} is outbid, {lost.order.name} is lost, {dear.order.name} is twice as dear")

    def are_replaced(costs: CostReport) -> bool:
        names = {it.name for it in costs.machines}
        return joined(costs) == SIZE and not names & {lost.order.name, dear.order.name} and outbid.order.name in names

    tell("they are replaced", await owner.until(are_replaced, GROWN_S))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--short", action="store_true", help="only until three machines have joined")
    options = parser.parse_args()
    folder = options.folder.absolute()
    folder.mkdir(parents=True)
    try:
        asyncio.run(life(folder, is_short=options.short))
    except AssertionError as error:
        tell(f"FAILED: {error}")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
