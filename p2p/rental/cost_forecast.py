"""CostForecast: what a plan will cost, how long it will run, and what it demands of the owner's machine.

The machines are chosen by the autoscaler's own rules, and the load comes from the budgets that the leader enforces.
"""

import asyncio
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from math import inf

from pydantic import Field

from managers.audit.schedule import INTERVAL_S, OWN_DUTY
from managers.audit.time_budget import DUTY
from managers.deciders.learning.growth import DRAWS_TO_REACH, next_size
from managers.deciders.learning.traffic_budgets import LEADER_BYTES_S, PLAYER_BYTES_S
from managers.machine.gpu_rates import selfplay_samples_per_s, training_draws_per_s
from managers.rental.auto_scaling import AutoScaler
from managers.rental.cost_report import CostReport, JoinRoute
from managers.rental.gain_tracking import FIRST_MACHINES, MACHINES_PER_GAME, begin_tracking, describe_spending_rule
from managers.rental.ledger import AccountStatus, Ledger, RentalPhase
from managers.rental.limits import shutdown_reserve_s
from managers.rental.offer_ranking import MatchedOffer
from managers.rental.provider import CORES_PER_GPU, MachineOffer, Provider, ProviderError
from managers.rental.traffic_costs import FREE, TrafficPrice
from managers.report.learning.durations import scale_cost_to_board_size
from managers.runtime.clock import SteadyClock
from managers.state.records.base import StateRecord
from p2p.auth.token_credentials import SecretToken
from p2p.exchange.audits.auditor import SCREENED_BYTES
from p2p.exchange.audits.shard_source import ARCHIVE_BYTES_S
from p2p.rental.offers import explain_no_offers, fetch_offers
from p2p.rental.providers import runpod, vast
from p2p.rental.providers.provider_factory import open_provider_client
from ringrift_core.config.rental_section import MachineRequest, RentalSettings
from ringrift_core.training.stages import TRAINED
from ringrift_core.units import GB, HOUR_S, MINUTE_S

OFFERS_S = 20.0  # timeout for reading the offers of one entry of the plan
# A response takes a second; at Runpod each machine needs two more calls under the same limit
ORDER_S = {vast.NAME: vast.PAUSE_S + 1, runpod.NAME: 3 * runpod.PAUSE_S + 1}
ASSUMED_OFFER_ID = "(assumed)"  # stands in for offers that could not be read
ASSUMED_TRAFFIC = {vast.NAME: TrafficPrice(download=0.01, upload=0.01), runpod.NAME: FREE}
# Heartbeats and the state, as measured by tests/soak/measurements/many_guests.py and rounded up
BASE_CORES = 0.1
MACHINE_CORES = 0.0004
BASE_BYTES_S = 100_000  # in each direction
MACHINE_BYTES_S = 500
NET_READING_CORES = 0.15  # three CPU seconds every traffic_budgets.LEADER_NET_S
AUDITORS_MIN = 3  # with fewer machines, the owner audits too
MBIT_BYTES = 125_000
# What the first result takes. Costs are seconds on square8, and the power of the number of cells with which they grow.
INSTALL_S = 600.0
FIRST_TEST_COST = (1200.0, 2.0)  # the first run, its gauntlet and its rating


class LeaderLoadEstimate(StateRecord):
    """The leader's average load when all its budgets are used up, without jobs of its own."""

    cores: float
    download_mbit_per_s: float
    upload_mbit_per_s: float
    download_gb_per_hour: float


class CostForecast(StateRecord):
    """What a plan is expected to do with the rest of its budget."""

    machines: int
    max_nodes: int
    ordering_minutes: float
    dollars_per_hour: float  # without traffic
    traffic_dollars_per_hour: float
    remaining_dollars: float
    dollars: float  # expected spending, traffic included
    hours: float | None  # how long the average machine runs, or null if nothing will be rented
    owner: LeaderLoadEstimate
    notes: tuple[str, ...]  # assumptions, and what limits the plan
    games: tuple[str, ...] = ()  # the games that the machines would train
    games_from_scratch: tuple[str, ...] = ()  # those of them that have no net, and do not start from the bundled one
    blockers: tuple[str, ...] = ()  # everything that would prevent renting, each with its remedy
    other_machines: tuple[str, ...] = ()  # what other RingRift clusters have rented with the same accounts
    spending_rule: str = ""  # if set, the figures above are for the time in which all games gain
    learning_plan: tuple[str, ...] = ()  # how the first of `games` learns next, with the reasons
    join_route: JoinRoute | None = None  # null: not known
    first_machines: tuple[str, ...] = ()  # the kinds of the machines that run until a gain; without that rule, of all
    first_dollars_per_hour: float = 0.0  # their price with traffic
    first_speed: float = 0.0  # their assumed speed together, relative to one RTX 4090
    speed: float = 0.0  # the same for all machines
    samples: dict[str, int] = Field(default_factory=dict)  # what `dollars` buy for each game, at assumed GPU speeds
    first_result_hours: float | None = None  # a rough estimate of the time until the first net is tested and rated
    is_trial: bool = False  # renting ends after the proof, so `dollars` and `hours` are only upper limits


async def forecast_at_live_prices(
    settings: RentalSettings,
    games: int,
    keys: Mapping[str, SecretToken],
    costs: CostReport,
    *,
    explain_each_entry: bool = True,
) -> CostForecast:
    """Forecast a plan at current offers. An entry whose offers cannot be read counts at its maximum price.

    Explaining why an entry has no offers takes further calls. Without `explain_each_entry` they are made only if no
    entry has any.
    """
    choices = list[MatchedOffer]()
    notes = list[str]()
    urls = settings.provider_urls
    uses_tunnels = costs.join_route is not None and costs.join_route.uses_tunnels
    for name in dict.fromkeys(request.provider for request in settings.machines):
        pending = [request for request in settings.machines if request.provider == name]
        reason = "no API key is set"
        if name in keys:
            try:
                async with open_provider_client(name, keys[name], SteadyClock(), urls[name]) as provider:
                    while pending:
                        async with asyncio.timeout(OFFERS_S):
                            offers = await fetch_offers(provider, pending[0], uses_tunnels=uses_tunnels)
                        choices += offers
                        pending.pop(0)
                    if explain_each_entry or not choices:
                        notes += await _explain_unmatched_entries(
                            provider, settings, choices, uses_tunnels=uses_tunnels
                        )
            except (ProviderError, TimeoutError) as error:
                reason = str(error) or f"no response within {OFFERS_S:g} s"
        if pending:
            choices += map(_placeholder_max_price_offer, pending)
            notes.append(f"cannot read the offers of {name} ({reason}); assuming your maximum prices")

    listed = Counter(choice.request for choice in choices if choice.request.provider == vast.NAME)
    if truncated := [request for request, count in listed.items() if vast.OFFERS_MAX <= count < settings.max_nodes]:
        choices += map(_placeholder_max_price_offer, truncated)
        notes.append(f"only the cheapest {vast.OFFERS_MAX} offers were read; assuming your maximum price for the rest")
    rented = list(_rented_as_offers(settings, costs))
    return build_forecast(settings, games, [*rented, *choices], costs.dollars, notes, len(rented))


async def _explain_unmatched_entries(
    provider: Provider, settings: RentalSettings, choices: Sequence[MatchedOffer], *, uses_tunnels: bool
) -> list[str]:
    matched = {choice.request for choice in choices}
    entries = [request for request in settings.machines if request.provider == provider.name and request not in matched]
    causes = [await explain_no_offers(provider, request, uses_tunnels=uses_tunnels) for request in entries]
    return [cause for cause in causes if cause]


def _rented_as_offers(settings: RentalSettings, costs: CostReport) -> Iterator[MatchedOffer]:
    """Yield an offer for each rented machine, since providers no longer offer them but the plan can use them."""
    for machine in costs.machines:
        requests = [request for request in settings.machines if request.provider == machine.provider]
        if requests and machine.phase in {RentalPhase.STARTING, RentalPhase.JOINED}:
            choice = _placeholder_max_price_offer(max(requests, key=lambda request: request.max_dollars_per_hour))
            gpu = machine.kind.partition("x ")[2].partition(",")[0] or choice.offer.gpu
            price = machine.dollars_per_hour
            offer = replace(choice.offer, offer_id="", gpu=gpu, dollars_per_hour=price, is_pool=False)
            yield replace(choice, offer=offer)


def build_forecast(
    settings: RentalSettings,
    games: int,
    choices: Sequence[MatchedOffer],
    spent: float = 0.0,
    notes: Sequence[str] = (),
    rented_count: int = 0,
) -> CostForecast:
    """Forecast the plan for a cluster that trains `games` configurations and has `spent` dollars so far. Pure."""
    plan = settings.plan
    accounts = dict.fromkeys(ORDER_S, AccountStatus())
    ledger = Ledger(cluster="0" * 8, node="forecast", plan=plan, past_dollars=spent, accounts=accounts)
    machines_max = plan.max_nodes
    remaining = max(0.0, plan.budget_dollars - spent)
    if settings.follow_gains and remaining:
        ledger = ledger.model_copy(update={"gains": begin_tracking(ledger, 0, now=0.0)})
        machines_max = min(machines_max, MACHINES_PER_GAME * max(1, games))
    selected, reason = AutoScaler(settings).select_offers(ledger, choices, machines_max, now=0.0)
    offers = [choice.offer for choice in selected]

    # Machines run until only the reserve for draining, destroying and late bills is left.
    rate = sum(choice.price for choice in selected)
    traffic_rate = sum(offer.traffic_price.expected_dollars_per_hour for offer in offers)
    dollars = 0.0
    hours = None
    if offers and remaining:
        reserve_s = shutdown_reserve_s(settings, len(offers)) + MINUTE_S * settings.drain_minutes
        unreported_rate = sum(offer.traffic_price.reserve_dollars_per_hour for offer in offers)
        dollars = remaining - (rate + traffic_rate + unreported_rate) * (reserve_s + settings.lag_seconds) / HOUR_S
        hours = (dollars - sum(offer.traffic_price.setup_download_dollars for offer in offers)) / (rate + traffic_rate)

    if not plan.machines:
        notes = (*notes, "rental.machines has no entries")
    elif reason:
        notes = (*notes, f"only {len(offers)} of {plan.max_nodes} machines can be rented: {reason}")
    if (wanted := sum(request.max_nodes or 0 for request in plan.machines)) > plan.max_nodes:
        notes = (*notes, f"the entries allow {wanted} machines, but rental.max_nodes is {plan.max_nodes}")
    if sum(offer.gpus for offer in offers if offer.provider == runpod.NAME) > runpod.FIRST_TIER_GPUS:
        notes = (*notes, f"a new Runpod account may run only {runpod.FIRST_TIER_GPUS} GPUs; more need a higher tier")

    first = selected if ledger.gains is None else selected[: max(FIRST_MACHINES, rented_count)]
    first_rate = sum(choice.price + choice.offer.traffic_price.expected_dollars_per_hour for choice in first)
    checks_s = (len(offers) - 1) // settings.nodes_per_check * settings.check_seconds
    return CostForecast(
        machines=len(offers),
        max_nodes=plan.max_nodes,
        ordering_minutes=max(checks_s, sum(ORDER_S[offer.provider] for offer in offers)) / MINUTE_S,
        dollars_per_hour=rate,
        traffic_dollars_per_hour=traffic_rate,
        remaining_dollars=remaining,
        dollars=dollars,
        hours=hours,
        owner=estimate_leader_load(len(offers), games),
        notes=tuple(notes),
        spending_rule="" if ledger.gains is None else describe_spending_rule(remaining, first_rate),
        first_machines=tuple(_describe_machine(choice.offer) for choice in first),
        first_dollars_per_hour=first_rate,
        first_speed=sum(choice.speed for choice in first),
        speed=sum(choice.speed for choice in selected),
    )


def estimate_samples(sizes: Mapping[str, str], forecast: CostForecast) -> dict[str, int]:
    """Estimate the samples of each game, if all get equal time. `sizes` has the sizes of their nets now."""
    if not sizes or not forecast.hours:
        return {}
    machine_speed = forecast.speed / forecast.machines
    machines = forecast.machines / len(sizes)
    seconds = max(0.0, forecast.hours * HOUR_S - INSTALL_S)
    return {game: _count_samples(game, size, machines, seconds * machine_speed) for game, size in sizes.items()}


def _count_samples(game: str, size: str, machines: float, seconds: float) -> int:
    """Count the samples that machines with one RTX 4090 each play and train on, while the net grows by the recipe."""
    samples = 0.0
    while seconds > 0:
        training_s = TRAINED.passes / training_draws_per_s(game, size)
        # One machine trains a game at a time. If that one cannot keep up, the others make fewer, deeper samples.
        sample_s = max(training_s, (training_s + 1 / selfplay_samples_per_s(game, size)) / machines)
        larger_size = next_size(game, size)
        draws = inf if larger_size is None else DRAWS_TO_REACH[larger_size] - DRAWS_TO_REACH.get(size, 0)
        stage_s = min(seconds, sample_s * draws / TRAINED.passes)
        samples += stage_s / sample_s
        seconds -= stage_s
        size = larger_size or size
    return round(samples)


def estimate_first_result_hours(sizes: Mapping[str, str], speed: float) -> float | None:
    """Estimate when the cheapest game has its first verdict, if all games share the first machines."""
    if not sizes or not speed:
        return None
    samples_per_s = max(selfplay_samples_per_s(game, size) for game, size in sizes.items()) * speed / len(sizes)
    selfplay_s = TRAINED.run_samples_min / samples_per_s
    test_s = min(scale_cost_to_board_size(game, FIRST_TEST_COST) for game in sizes)
    return (INSTALL_S + selfplay_s + test_s) / HOUR_S


def _describe_machine(offer: MachineOffer) -> str:
    if offer.offer_id == ASSUMED_OFFER_ID:
        return "assumed hardware and prices"
    if not offer.gpus:
        return f"no GPU at {offer.provider}"
    gpu = offer.gpu or "any GPU"
    gpus = gpu if offer.gpus == 1 else f"{offer.gpus}x {gpu}"
    return f"{gpus} at {offer.provider}"


def estimate_leader_load(machines: int, games: int) -> LeaderLoadEstimate:
    """The load of a leader with this many rented machines, which train this many games."""
    control_bytes_s = BASE_BYTES_S + MACHINE_BYTES_S * machines
    download_bytes_s: float = control_bytes_s + ARCHIVE_BYTES_S + min(LEADER_BYTES_S, games * PLAYER_BYTES_S)
    if machines == 1:  # no other guest can screen it
        download_bytes_s += SCREENED_BYTES / INTERVAL_S
    verification = DUTY + NET_READING_CORES + (OWN_DUTY if machines < AUDITORS_MIN else 0.0)
    return LeaderLoadEstimate(
        cores=BASE_CORES + MACHINE_CORES * machines + verification,
        download_mbit_per_s=download_bytes_s / MBIT_BYTES,
        upload_mbit_per_s=control_bytes_s / MBIT_BYTES,
        download_gb_per_hour=download_bytes_s * HOUR_S / GB,
    )


def _placeholder_max_price_offer(request: MachineRequest) -> MatchedOffer:
    offer = MachineOffer(
        provider=request.provider,
        offer_id=ASSUMED_OFFER_ID,
        gpu=request.gpu,
        gpus=request.gpus,
        cores=max(1, CORES_PER_GPU * request.gpus),
        spot=request.spot,
        dollars_per_hour=request.max_dollars_per_hour,
        host="",
        traffic_price=ASSUMED_TRAFFIC[request.provider],
        is_pool=True,
    )
    return MatchedOffer(request, offer)
