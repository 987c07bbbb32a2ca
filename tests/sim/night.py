"""A simulated night: an owner with 4 cores and 50/20 Mbit/s rents one-GPU machines, with `follow_gains` off.

python -m tests.sim.night MACHINES [--hours 10] [--seed 1] [--games 12] [--size huge] [--gpus 8] [--diloco]
    [--faults] [--details]
python -m tests.sim.night --all

Prints each figure with its target and a verdict; exits with 1 if one is missed. GPUs and the provider are simulated.
"""

import argparse
import asyncio
import gc
import logging
import random
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field, fields, replace
from math import inf
from pathlib import Path
from time import process_time

import yaml

from managers.rental import useful_machines
from managers.rental.plan_edits import plan_for_budget
from managers.rental.traffic_costs import TrafficPrice
from ringrift_core.config.rental_section import MachineRequest, RentalSettings
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import TrainingSettings
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.units import GB
from tests.clouds.account import RateLimitedAccount
from tests.clouds.market import HOUR, MODERN, Host, Market, MarketTimings
from tests.sim.cluster.duties import SimulatedDuties
from tests.sim.cluster.fleet import NODES, SimulatedFleet, kill
from tests.sim.cluster.learning_curves import CURVES
from tests.sim.cluster.machine_speeds import SMALL, GpuMachines
from tests.sim.cluster.night_figures import describe, list_figures
from tests.sim.cluster.resources import DiskSpace, InternetLink
from tests.sim.cluster.simulator import ClusterSim, SimPlan
from tests.sim.cluster.verification import FAULTS

DOLLARS_PER_HOUR, CENT_PER_GB = 0.40, TrafficPrice(download=0.01, upload=0.01)
FIXED_PLAN_CORES = 17  # listed per GPU, of which 16 are granted
# With a budget, hosts differ. Their prices are assumed: a GPU's is drawn from a range, and each core adds a little.
LISTED_CORES = (4, 6, 8, 12, 16, 24, 32)  # per GPU, each equally likely
GPU_DOLLARS_PER_HOUR = (0.28, 0.44)
CORE_DOLLARS_PER_HOUR = 0.004
OLDER_GPU, OLDER_PRICE_SHARE = "RTX 3090", 0.8
SPARE_HOSTS = 100  # beyond the plan's machines
BUDGET_FACTOR = 1.05  # of the machines' price for the whole night, so the money runs out shortly before its end
OWNER_CORES, OWNER_MBIT, OWNER_FREE_BYTES = 4, (50, 20), 50 * GB
RECLAIMED_H = 10.0  # mean time until a spot machine is outbid
FINE_MAX, COARSENESS = 200, 4  # machines; with more, the simulator takes longer steps
IMPROVE_PROFILE = Path(__file__).parents[2] / "config/profiles/improve.yaml"
ROUND_S = 120.0
POLL_S = 60.0
POLLED_S = {
    "JOB_REAPER": 30,
    "FEEDBACK_LOOP": 45,
    "SHADOW_TOURNAMENT": 60,
    "AUTO_PROMOTION": 60,
    "RATINGS": 60,
    "ROLLBACK": 600,
}


@dataclass(frozen=True, slots=True)
class Scenario:
    """What the owner asks for."""

    machines: int
    hours: float = 10.0
    seed: int = 1
    games: int = 1
    faults: bool = False  # spot machines are reclaimed, and three machines turn faulty
    size: str = "auto"  # of the nets
    gpus: int = 1  # of each machine
    diloco: bool = False
    curve: str = "endless"
    budget: float = 0.0  # if set, `rent --budget` chooses the plan, and the games start from the bundled nets
    older_share: float = 0.0  # of the hosts, which have an older GPU for a little less


@dataclass(slots=True)
class NightResult:
    """What happened."""

    scenario: Scenario
    fleet: SimulatedFleet
    duties: SimulatedDuties
    polls: list[tuple[float, int, int, int]] = field(default_factory=list)  # time; rented, working, useful machines
    faulty: dict[str, float] = field(default_factory=dict)  # nodes, and since when in unix seconds
    bills: list[tuple[float, float]] = field(default_factory=list)  # time and dollars
    paused_nets: dict[str, str] = field(default_factory=dict)  # each game's net when it was first paused or ended
    first_verdicts: dict[str, float] = field(default_factory=dict)  # when each game's first gauntlet had ended


ALL = [
    Scenario(machines, seed=seed, games=games, faults=faults)
    for machines, games, faults in ((10, 1, False), (24, 12, False), (100, 1, False), (100, 1, True), (1000, 1, False))
    for seed in (1, 2, 3)
]
ALL += [Scenario(100, size="huge")]


def _build_settings(scenario: Scenario) -> Settings:
    games = sorted(map(str, CONFIG_KEYS), key=lambda game: game != "hex8_2p")[: scenario.games]
    if scenario.budget:
        plan = plan_for_budget(scenario.budget, ["vast"])
        profile = yaml.safe_load(IMPROVE_PROFILE.read_text())
        return Settings.model_validate(profile | {"games": tuple(games), "rental": dict(plan)})

    price = DOLLARS_PER_HOUR * scenario.gpus
    training = TrainingSettings(size=scenario.size, diloco=scenario.diloco)
    rental = RentalSettings(
        machines=(
            MachineRequest(
                provider="vast", spot=scenario.faults, gpus=scenario.gpus, max_dollars_per_hour=scenario.gpus
            ),
        ),
        follow_gains=False,
        max_nodes=scenario.machines,
        max_dollars_per_hour=scenario.machines * scenario.gpus,
        budget_dollars=BUDGET_FACTOR * price * scenario.machines * scenario.hours,
    )
    return Settings(games=tuple(games), rental=rental, training=training)


def build_fleet(scenario: Scenario) -> SimulatedFleet:
    """The owner's cluster and a market, at the start."""
    settings = _build_settings(scenario)
    coarseness = COARSENESS if scenario.budget or scenario.machines > FINE_MAX else 1
    plan = SimPlan(
        scenario.seed, settings,
        {"owner": OWNER_CORES}, machines=GpuMachines(1, curve=CURVES[scenario.curve]),
        write_s=(0.001, 0.002), wake_s=10.0 * coarseness, round_trip_s=0.1, coarseness=coarseness, is_checked=False,
        polled_s=POLLED_S,
    )  # fmt: skip
    if scenario.budget:
        plan = replace(plan, round_s=ROUND_S, without=frozenset({"ROLLBACK", "RUN_HELPER"}))
    sim = ClusterSim(plan)
    sim.owner.machines, sim.owner.link, sim.owner.volume = (
        SMALL,
        InternetLink.from_mbit(*OWNER_MBIT),
        DiskSpace(OWNER_FREE_BYTES),
    )
    hosts = list(_draw_hosts(scenario, settings.rental.max_nodes + SPARE_HOSTS))
    market = Market(hosts, sim.now, MarketTimings(outbid_h=RECLAIMED_H), scenario.seed)
    return SimulatedFleet(sim, market, RateLimitedAccount(market))


def _draw_hosts(scenario: Scenario, count: int) -> Iterator[Host]:
    rng = random.Random(scenario.seed)
    gpus = scenario.gpus
    hardware = replace(MODERN, memory_gb=MODERN.memory_gb * gpus)
    for number in range(count):
        cores = gpus * FIXED_PLAN_CORES
        price = gpus * DOLLARS_PER_HOUR
        if scenario.budget:
            cores = gpus * rng.choice(LISTED_CORES)
            price = gpus * rng.uniform(*GPU_DOLLARS_PER_HOUR) + cores * CORE_DOLLARS_PER_HOUR
        gpu = "RTX 4090"
        if number < scenario.older_share * count:
            gpu = OLDER_GPU
            price *= OLDER_PRICE_SHARE
        yield Host(
            f"h{number}", price, price, gpu=gpu, gpus=gpus, cores=cores, hardware=hardware, traffic_price=CENT_PER_GB
        )


def simulate(scenario: Scenario, stop_s: float = inf) -> NightResult:
    """Rent until the money or the night is over, or the owner stops it early."""
    fleet = build_fleet(scenario)
    night = NightResult(scenario, fleet, SimulatedDuties(fleet))
    sim = night.fleet.sim
    sim.every(POLL_S, lambda: _poll(night))
    for number in range(len(FAULTS) if scenario.faults else 0):
        fault = FAULTS[(number + scenario.seed) % len(FAULTS)]
        sim.after((number + 1) / 5 * scenario.hours * HOUR, lambda fault=fault: _plant(night, fault))
    sim.run_async(_rent(night, min(stop_s, scenario.hours * HOUR)))
    return night


async def _rent(night: NightResult, seconds: float) -> None:
    process = asyncio.create_task(night.fleet.rent(NODES[0]))
    sim = night.fleet.sim
    while sim.t < seconds and not process.done():
        await asyncio.wait([process], timeout=POLL_S)
        ledger = night.fleet.renter.ledger
        if (ledger.end or ledger.exhausted_budget) and not ledger.rentals:
            break
    if not process.done():
        await night.fleet.release_all()
    await kill(process)


def _poll(night: NightResult) -> None:
    fleet, sim = night.fleet, night.fleet.sim
    fleet.check()
    if not night.scenario.budget:  # no figure of those nights reads the duties
        night.duties.poll()
    working = len(sim.living.non_draining & sim.living.guests)
    useful = min(fleet.settings.max_nodes, inf if fleet.renter.useful is None else fleet.renter.useful)
    night.polls.append((sim.t, len(fleet.ours()), working, useful))
    night.bills.append((sim.t, fleet.bill()))
    for game, learner in sim.state.learners.items():
        if game not in night.first_verdicts and any(net.gauntlet for net in learner.nets.values()):
            night.first_verdicts[game] = sim.t
    ledger = fleet.renter.ledger
    for game in sim.settings.games if ledger.end else ledger.paused_games:
        night.paused_nets.setdefault(game, sim.state.learner(game).player)


def _plant(night: NightResult, fault: str) -> None:
    fleet = night.fleet
    node = fleet.rng.choice([node for node in fleet.nodes.values() if node.running and not node.fault])
    fleet.market.every[next(name for name in fleet.nodes if fleet.nodes[name] is node)].to_come.clear()  # it stays
    node.fault, night.faulty[node.name] = fault, fleet.sim.now()


def main() -> int:
    """Run one night, or all."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("machines", type=int, nargs="?", default=10)
    parser.add_argument("--hours", type=float, default=10.0)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--games", type=int, default=1)
    parser.add_argument("--size", default="auto")
    parser.add_argument("--gpus", type=int, default=1)
    parser.add_argument("--curve", choices=CURVES, default="endless")
    for flag in ("--diloco", "--faults", "--details", "--all"):
        parser.add_argument(flag, action="store_true")
    parser.add_argument("--no-depth-limit", action="store_true", help="keep renting however deep the searches get")
    parser.set_defaults(budget=0.0, older_share=0.0)
    options, missed = parser.parse_args(), 0
    if options.no_depth_limit:
        useful_machines.SIMS_USEFUL = sys.maxsize
    logging.disable()
    gc.disable()  # a collection would visit all simulated machines, and count as the owner's time
    chosen = Scenario(*(getattr(options, option.name) for option in fields(Scenario)))
    for scenario in ALL if options.all else [chosen]:
        gc.collect()
        began, night = process_time(), simulate(scenario)
        figures = list_figures(night)
        print(f"{scenario}: {process_time() - began:.0f} CPU seconds")
        print(*figures, *(describe(night) if options.details else ()), sep="\n", flush=True)
        missed += sum(not figure.is_met for figure in figures)
    print(f"targets missed: {missed}")
    return int(missed > 0)


if __name__ == "__main__":
    sys.exit(main())
