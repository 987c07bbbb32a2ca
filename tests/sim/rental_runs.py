"""Rented machines from the first order to the proven end, under faults that are drawn from a seed.

python -m tests.sim.rental_runs --seeds 1000
"""

import argparse
import asyncio
import logging
import os
import random
import sys
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from dataclasses import replace

from managers.rental.deadlines import first_deadline
from managers.rental.provider import MachineLaunchSpec
from managers.rental.traffic_costs import UNREPORTED_GB_PER_HOUR, TrafficCostMeter, TrafficPrice
from managers.state.commands import HaltAll, ResumeAll
from ringrift_core.config.rental_section import MachineRequest, RentalSettings
from ringrift_core.config.schema import Settings
from tests.clouds.account import Account
from tests.clouds.market import HOUR, Host, Market, MarketTimings, StartBehavior
from tests.sim.cluster.fleet import NODES, SimulatedFleet, kill
from tests.sim.cluster.simulator import ClusterSim, SimPlan

KILLED = 0.1  # share of orders during which the process is killed
DRAIN_S = 1800.0  # for a response to a drain request, at most: nodes are slow when all drain
PRICE_MAX = 0.9  # dollars per hour
REVOKED = 0.1  # share of processes that lose their key
OUTAGE_S = 1.5 * HOUR
UNWATCHED_S = 600.0  # for which the budget has a reserve
CLOCK_ERRORS_S = (0.0, 0.0, 0.0, 8 * HOUR, -8 * HOUR, 600.0, -600.0)  # at the start of a process
TRAFFIC_PRICE = TrafficPrice(download=0.02, upload=0.02)  # with unreported traffic, about half of a bill
SETTLING_S = 1500.0  # after the last machine, until its bill is final
FOREIGN = MachineLaunchSpec("somebody-else", "image", "true")


def market_of(rng: random.Random, trouble: float | None, now: Callable[[], float]) -> Market:
    """A provider whose hosts, delays and faults are drawn."""
    hosts = [
        Host(
            host=f"h{at}",
            dollars_per_hour=(price := rng.uniform(0.1, PRICE_MAX)),
            spot_dollars_per_hour=price * rng.uniform(0.3, 0.8) if rng.random() < 0.7 else None,
            gpu=rng.choice(("RTX 3060", "RTX 4090")),
            cores=rng.choice((1, 2, 4)),
            start=rng.choices((StartBehavior.WELL, StartBehavior.HANGS, StartBehavior.FAILS), (10, 1, 1))[0],
            dearer=rng.choices((1.0, 3.0), (15, 1))[0],
            traffic_price=TRAFFIC_PRICE,
        )
        for at in range(rng.randint(4, 40))
    ]
    drawn = rng.choice((0.0, 0.05, 0.2))
    habits = MarketTimings(
        trouble=drawn if trouble is None else trouble,
        outbid_h=rng.choice((0.5, 5.0)),
        lost_h=rng.choice((2.0, 50.0)),
        billed_s=rng.choice((0.0, 300.0)),
    )
    return Market(hosts, now, habits, rng.randrange(1 << 30))


def settings_of(rng: random.Random) -> RentalSettings:
    """A plan that is drawn."""
    return RentalSettings(
        source="http://127.0.0.1/source.tar",
        machines=(MachineRequest(provider="vast"), MachineRequest(provider="vast", spot=True)),
        follow_gains=False,
        max_nodes=rng.choice((1, 3, 12)),
        max_dollars_per_hour=rng.choice((0.5, 2.0, 10.0)),
        budget_dollars=rng.choice((1.0, 3.0, 10.0)),
    )


async def live(fleet: SimulatedFleet, hours: float) -> None:
    """Nodes rent for some hours: they end or lose their key at any moment, and go on or are replaced."""
    sim, rng, node = fleet.sim, fleet.rng, NODES[0]
    while sim.t < hours * HOUR:
        fleet.clock_ahead_s = rng.choice(CLOCK_ERRORS_S)
        fleet.unreported_gb_per_hour = rng.choice((0.0, UNREPORTED_GB_PER_HOUR))
        process = asyncio.create_task(fleet.rent(node))
        await watch(fleet, min(hours * HOUR, sim.t + rng.expovariate(1 / HOUR)), process)
        if rng.random() < REVOKED:
            fleet.account.is_key_revoked = True
            await watch(fleet, sim.t + OUTAGE_S, process)
            fleet.account.is_key_revoked = False
        await kill(process)
        pause_s = rng.choice((1.0, 30.0, 600.0, OUTAGE_S))
        await watch(fleet, sim.t + pause_s)
        if pause_s >= 600.0:  # the lease on the role is over
            node = rng.choice(NODES)


async def watch(fleet: SimulatedFleet, until_t: float, process: "asyncio.Task[None] | None" = None) -> None:
    """Check the market until a time, or until the process has ended; now and then a person halts or resumes."""
    sim, began = fleet.sim, fleet.now()
    while sim.t < until_t and not (process and process.done()):
        wait_s = min(20.0, max(0.001, until_t - sim.t))
        await (asyncio.wait([process], timeout=wait_s) if process else asyncio.sleep(wait_s))
        if fleet.rng.random() < 0.005:
            sim.people.propose(ResumeAll(by="people") if sim.state.halt else HaltAll(by="people", reason="a look"))
        fleet.check()
        if process and fleet.renter.ledger.rentals:
            assert fleet.now() - max(began, fleet.renter.ledger.charged_at) < UNWATCHED_S, "nobody watches the budget"


async def life(fleet: SimulatedFleet, hours: float) -> None:
    """AssertionError if more is spent, rented or left over than allowed."""
    fleet.market.script("rent", None)
    foreign = fleet.market.rent("h0", FOREIGN)
    fleet.killed_share, fleet.drain_delay_s = KILLED, DRAIN_S
    await live(fleet, hours)
    fleet.killed_share = 0.0
    process = asyncio.create_task(fleet.rent(NODES[0]))
    await asyncio.sleep(1.0)
    await fleet.release_all()
    assert [machine.machine_id for machine in fleet.market.existing()] == [foreign.machine_id]
    check_estimate(fleet)
    fleet.market.habits = replace(fleet.market.habits, trouble=0.0)
    await asyncio.sleep(SETTLING_S)
    await kill(process)
    check_books(fleet)


def check_estimate(fleet: SimulatedFleet) -> None:
    """Before the bill is final, the ledger may be too high by what a machine costs until its deadline."""
    machines = [machine for machine in fleet.market.every.values() if machine.order is not FOREIGN]
    meter = TrafficCostMeter.start(TRAFFIC_PRICE, 0.0)
    first_s = first_deadline(fleet.settings, 0.0) + fleet.settings.lag_seconds
    prices = [machine.dollars_per_hour for machine in machines] + [PRICE_MAX] * (len(fleet.disks.names) - len(machines))
    slack = sum(price * first_s / HOUR + meter.dollars_until(first_s) for price in prices)
    bill = fleet.bill()
    spent = fleet.renter.ledger.spent_dollars
    assert spent <= bill + slack, f"the bill is {bill:.2f} dollars, but the ledger has {spent:.2f}"


def check_books(fleet: SimulatedFleet) -> None:
    """Compare the final bill with the budget and with the ledger."""
    bill = fleet.bill()
    spent = fleet.renter.ledger.spent_dollars
    assert bill <= fleet.settings.budget_dollars, f"the bill is {bill:.2f} of {fleet.settings.budget_dollars} dollars"
    assert -0.001 <= spent - bill <= max(0.05 * bill, 0.1), (
        f"the bill is {bill:.3f} dollars, the ledger has {spent:.3f}"
    )


def run(seed: int, trouble: float | None = None) -> SimulatedFleet:
    """The same seed gives the same run; `trouble`: the share of calls that fail, instead of a drawn one."""
    rng = random.Random(seed)
    market = market_of(rng, trouble, lambda: sim.now())  # noqa: PLW0108 - it does not exist yet
    settings = Settings(games=("hex8_2p",), rental=settings_of(rng))
    evaluation = frozenset({"FEEDBACK_LOOP", "SHADOW_TOURNAMENT", "AUTO_PROMOTION", "ROLLBACK"})  # only takes time
    sim = ClusterSim(SimPlan(seed, settings, {"owner": 0}, without=evaluation, wake_s=30.0, coarseness=8))
    fleet = SimulatedFleet(sim, market, Account(market, asyncio.sleep, ends=seed % 2 == 0))
    sim.run_async(life(fleet, hours=rng.uniform(1, 8)))
    return fleet


def attempt(seed: int, trouble: float | None = None) -> str:
    """What went wrong in a run, or nothing."""
    try:
        run(seed, trouble)
    except (AssertionError, BaseExceptionGroup) as error:
        return f"seed {seed}: {error}"
    return ""


def main() -> int:
    """Run many seeds on all cores."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=100)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--processes", type=int, default=os.cpu_count())
    options = parser.parse_args()
    with ProcessPoolExecutor(options.processes, initializer=logging.disable) as pool:
        failures = [it for it in pool.map(attempt, range(options.first, options.first + options.seeds)) if it]
    print("\n".join([*failures, f"{options.seeds} runs, {len(failures)} failures"]))
    return bool(failures)


if __name__ == "__main__":
    sys.exit(main())
