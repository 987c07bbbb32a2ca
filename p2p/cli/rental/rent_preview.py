"""Previews a `rent` command: the plan that will apply, the games, and everything that prevents renting.

The dry run and the real command print the same preview. Building it changes neither the cluster nor its folder.
"""

import asyncio
import json
import shutil
import socket
import sys
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

import typer

from managers.machine.node_folder import NodeFolder
from managers.machine.resource_monitor import explain_low_memory
from managers.rental import plan_edits
from managers.rental.cost_report import CostReport, JoinRoute, build_stored_cost_report, explain_rental_end
from managers.rental.ledger import Ledger
from managers.rental.ledger_storage import read_ledger
from managers.rental.ledger_updates import estimate_current_costs, list_other_machines
from managers.rental.provider import Provider, ProviderError
from managers.runtime.clock import SteadyClock
from managers.state.cluster_state import ClusterState
from p2p.api.schemas.cluster_settings import ConfigChangeRequest
from p2p.auth.token_credentials import SecretToken
from p2p.cli.rental import rent_games
from p2p.cli.rental.rental_costs import format_command, format_forecast
from p2p.cli.target_node import NodeTarget, call_node
from p2p.cli.unapplied_settings import fetch_node_settings, warn_unapplied
from p2p.membership.addresses.advertised import advertised_addresses
from p2p.membership.join.bootstrap import list_voter_contacts
from p2p.membership.repair.stored_state import read_stopped_node_state
from p2p.rental.cost_forecast import OFFERS_S, estimate_first_result_hours, estimate_samples, forecast_at_live_prices
from p2p.rental.network.cluster_access import (
    NO_SOURCE,
    choose_join_route,
    describe_unreachable,
    explain_open_cluster,
    is_non_voter,
    select_known_addresses,
)
from p2p.rental.providers import vast
from p2p.rental.providers.api_keys import API_KEY_VARIABLES, read_api_keys
from p2p.rental.providers.provider_factory import open_provider_client
from p2p.rental.source_package import build_source_package
from ringrift_core.config.address_parsing import NODE_PORT
from ringrift_core.config.environment import copy_environment, provider_public_address
from ringrift_core.config.loading import COMMAND_LINE, DEFAULT, LoadedSettings
from ringrift_core.config.rental_section import RentalPlan, RentalSettings
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.units import DAY_S

EMPTY_LEDGER = Ledger(cluster="0" * 8, node="preview")
ALL_INTERFACES = "0.0.0.0"  # noqa: S104 - other machines join from outside
TWO_FACTOR_ADVICE = "; if the key is right, create a new one in a session with two-factor login"


@dataclass(frozen=True, slots=True)
class RentPreview:
    """What a `rent` command is about to do."""

    loaded: LoadedSettings  # the settings that the command applies
    data_dir: Path  # of the node that rents, on that node's machine
    rental: RentalSettings  # the rental settings that will then be in force
    games: rent_games.PredictedGames
    costs: CostReport
    blockers: tuple[str, ...]
    # Blockers stop the command only for a new --budget, because a restarted node must still manage its machines.
    is_new_budget: bool
    config_change: ConfigChangeRequest | None = None  # for a running node; a start applies `loaded` by itself
    is_trial: bool = False


def print_preview(preview: RentPreview, *, dry_run: bool, as_json: bool) -> None:
    """Print the forecast at live prices. Raise RingriftError if a new budget is blocked, unless this is a dry run."""
    keys = read_api_keys(copy_environment())
    games = preview.games
    has_user_entries = bool(preview.loaded.settings.rental.machines)
    if sys.stderr.isatty():
        typer.echo("reading the providers' offers and checking your accounts", err=True)
    forecasting = forecast_at_live_prices(
        preview.rental, len(games.active), keys, preview.costs, explain_each_entry=has_user_entries
    )
    forecast = asyncio.run(forecasting)

    blockers = list(preview.blockers)
    if not games.active:
        blockers.append(f"all games are paused; run `{format_command('config unset paused_games', preview.data_dir)}`")
    if preview.is_new_budget and not forecast.machines:
        blockers.append("no machine fits the budget and the limits; see the notes above")
    account_errors, other_machines = asyncio.run(_check_accounts(preview, keys))
    if preview.is_new_budget or dry_run:
        blockers += account_errors

    findings: dict[str, object] = {
        "games": games.active,
        "games_from_scratch": games.from_scratch,
        "blockers": tuple(blockers),
    }
    findings["other_machines"] = tuple(other_machines)
    if preview.is_trial:
        findings |= {"is_trial": True, "spending_rule": ""}
    else:
        findings["learning_plan"] = games.first_plan if dry_run else ()
        findings["first_result_hours"] = estimate_first_result_hours(games.start_sizes, forecast.first_speed)
        findings["samples"] = estimate_samples(games.start_sizes, forecast)
    findings["join_route"] = preview.costs.join_route
    forecast = forecast.model_copy(update=findings)
    if dry_run and as_json:
        typer.echo(forecast.model_dump_json())
    else:
        typer.echo("\n".join(format_forecast(forecast, shutil.get_terminal_size().columns)), err=not dry_run)
    if blockers and preview.is_new_budget and not dry_run:
        raise RingriftError("nothing was ordered; fix what is blocking the rental, then run the command again")


async def _check_accounts(preview: RentPreview, keys: Mapping[str, SecretToken]) -> tuple[list[str], list[str]]:
    """Return the errors of the plan's provider accounts unless one of them works, and other clusters' machines."""
    rental = preview.rental
    providers = sorted(keys.keys() & {request.provider for request in rental.machines})
    errors = []
    other_machines = list[str]()
    own_prefixes = () if preview.costs.name_prefix is None else (preview.costs.name_prefix,)
    for name in providers:
        account = open_provider_client(name, keys[name], SteadyClock(), rental.provider_urls[name])
        try:
            async with account as provider, asyncio.timeout(OFFERS_S):
                machines = await provider.list_machines()
                errors += await _check_bill(provider)
        except ProviderError as error:
            advice = f"check {API_KEY_VARIABLES[name]}{TWO_FACTOR_ADVICE if name == vast.NAME else ''}"
            errors.append(f"cannot list your machines at {name} ({error}); {advice}")
        except TimeoutError:  # a long list takes minutes, so this does not show that the account is unusable
            typer.echo(f"warning: could not check your account at {name} within {OFFERS_S:g} s", err=True)
        else:
            other_machines += list_other_machines(machines, own_prefixes)
    return errors if len(errors) == len(providers) else [], other_machines


async def _check_bill(provider: Provider) -> list[str]:
    """Return the error if the key cannot read the bill, without which nothing is ordered."""
    now = provider.responded_at or SteadyClock()()
    try:
        await provider.read_bill(now - DAY_S, now)
    except ProviderError as error:
        name = provider.name
        return [f"cannot read your bill at {name} ({error}); let {API_KEY_VARIABLES[name]} read billing"]
    return []


# ---- a node is running ----


def preview_running_node(
    loaded: LoadedSettings, target: NodeTarget, costs: CostReport, dollars: float | None
) -> RentPreview:
    """Preview sending the file's plan and the `dollars` of --budget to a node, and print what will not be applied."""
    node_settings = fetch_node_settings(target)
    status = json.loads(call_node(target, "/status"))
    config_change = None if dollars is None else rent_games.plan_budget_profile(loaded, target, status)
    if config_change is not None:
        node_settings |= config_change.model_dump(mode="json")["set"]
        keys = ", ".join(config_change.set)
        typer.echo(f"note: nobody has chosen games or trained a net, so this sets the cluster's {keys}", err=True)
    warn_unapplied(loaded, node_settings, applied={f"rental.{name}" for name in loaded.settings.rental.mentioned})
    has_address_flag = loaded.provenance["node.advertise"] == COMMAND_LINE
    if has_address_flag and loaded.settings.node.advertise != node_settings.get("node.advertise"):
        typer.echo("warning: --advertise is not applied to the running node; stop the node first", err=True)

    plan = costs.plan
    if dollars is not None:
        loaded = _drop_budget_setting(loaded)
        ledger_fields = {"plan": plan, "past_dollars": costs.dollars, "allowance": costs.allowance}
        ledger = EMPTY_LEDGER.model_copy(update=ledger_fields)
        plan = plan_edits.grant_allowance(ledger, dollars, costs.providers or API_KEY_VARIABLES, now=0.0).plan

    # Apart from the plan, take only numeric settings from the node. The forecast sends this user's API keys to the
    # providers' URLs, so those URLs must not come from another process.
    rental = loaded.settings.rental
    node_values = {name: node_settings.get(f"rental.{name}") for name, _ in rental}
    numeric_values = {name: value for name, value in node_values.items() if isinstance(value, int | float)}
    rental = rental.model_copy(update={**numeric_values, **dict(plan), **rental.mentioned})
    _print_plan_notes(loaded, rental.plan, dollars)

    blockers = list(_find_running_node_blockers(costs, rental, str(node_settings["node.node_id"])))
    data_dir = Path(status["data_dir"])
    if status.get("halt"):
        blockers.append(_describe_halt(data_dir))
    games = rent_games.predict_games_at_node(node_settings, status)
    is_new_budget = dollars is not None
    return RentPreview(loaded, data_dir, rental, games, costs, tuple(blockers), is_new_budget, config_change)


def _find_running_node_blockers(costs: CostReport, plan: RentalPlan, node: str) -> Iterator[str]:
    has_active_renter = costs.useful_nodes is not None
    if has_active_renter and costs.node != node:
        yield f"{costs.node} rents the machines for this cluster; run the command there"
    if costs.providers is not None:
        yield from _find_missing_key(plan, costs.providers)
    if costs.join_problem:
        yield costs.join_problem


# ---- no node is running ----


def preview_stopped_node(loaded: LoadedSettings, dollars: float | None, *, is_trial: bool = False) -> RentPreview:
    """Preview starting a node with the file's plan and the `dollars` of --budget."""
    folder = NodeFolder(loaded.settings.node.data_dir.absolute())
    state = _read_cluster_state(loaded.settings, folder)
    if state is None:
        state = ClusterState()
        games = replace(rent_games.predict_games_at_start(loaded, state, folder), from_scratch=())
    else:
        if dollars is not None:
            loaded = rent_games.add_budget_profile(loaded, state)
        games = rent_games.predict_games_at_start(loaded, state, folder)

    loaded = _listen_for_other_machines(loaded, state)
    keys = read_api_keys(copy_environment())
    blockers = []
    try:
        ledger = read_ledger(folder.rental) or EMPTY_LEDGER
    except StorageError as error:  # the node must still start, to destroy the machines
        blockers.append(f"the earlier spending is unknown ({error}); set a budget again while the node is running")
        ledger = EMPTY_LEDGER.model_copy(update={"start_budget": dollars})

    # Apply the command to a copy of the ledger.
    ledger = estimate_current_costs(ledger, SteadyClock()(), has_renter=False)
    if is_trial:  # a trial never counts as a restart
        ledger = ledger.model_copy(update={"is_closed": True})
    is_new_budget = False
    if dollars is None:
        ledger = plan_edits.apply_plan_for_rent(ledger, loaded.settings.rental.plan)
    else:
        loaded = _drop_budget_setting(loaded)
        is_new_budget = not plan_edits.is_budget_restart(ledger, dollars)
        file_plan = loaded.settings.rental.plan
        ledger = plan_edits.apply_budget_at_start(ledger, dollars, file_plan, keys or API_KEY_VARIABLES, now=0.0)
        if not is_new_budget:
            typer.echo(
                f"note: a restart does not renew --budget; {ledger.unspent_dollars:.2f} dollars remain", err=True
            )
    _print_plan_notes(loaded, ledger.plan, dollars)

    settings = loaded.settings
    route = _predict_join_route(settings, state, keys or API_KEY_VARIABLES)
    costs = build_stored_cost_report(ledger).model_copy(update={"join_route": route})
    if reason := explain_rental_end(costs):
        blockers.append(f"renting has ended ({reason}); to rent again, repeat this command while the node is running")
    blockers += _find_missing_key(ledger.plan, keys)
    blockers += _find_join_blockers(settings, state, route)
    blockers += _find_start_blockers(settings, state)
    rental = settings.rental.model_copy(update=dict(ledger.plan))
    return RentPreview(loaded, folder.root, rental, games, costs, tuple(blockers), is_new_budget)


def _read_cluster_state(settings: Settings, folder: NodeFolder) -> ClusterState | None:
    """Return the state with which the node will start. Warn and return None if only its peers have that."""
    try:
        state, _, _ = read_stopped_node_state(folder)
    except StorageError as error:  # the node must still start, since it may recover the state from its peers
        reason = str(error)
    else:
        if state.members or state.settings is not None or not settings.node.peers:
            return state
        reason = "this node has not joined its peers yet"
    typer.echo(f"warning: the forecast leaves out the cluster's settings: {reason}", err=True)
    return None


def _listen_for_other_machines(loaded: LoadedSettings, state: ClusterState) -> LoadedSettings:
    """Listen on all addresses if other machines have to call this node. Tunnels need only loopback."""
    node = loaded.settings.node
    unrented_count = sum(not state.is_rented(name) for name in {*state.members, *state.invitations})
    has_peers = bool(node.peers) or unrented_count > 1
    has_address = node.advertise is not None or provider_public_address(node.port) is not None
    if loaded.provenance["node.host"] != DEFAULT or not (has_peers or has_address):
        return loaded
    settings = loaded.settings.model_copy(update={"node": node.model_copy(update={"host": ALL_INTERFACES})})
    return replace(loaded, settings=settings, provenance={**loaded.provenance, "node.host": COMMAND_LINE})


def _predict_join_route(settings: Settings, state: ClusterState, providers: Collection[str]) -> JoinRoute:
    """Return how rented machines will reach the node that is about to start."""
    node = settings.node.model_copy(update={"port": settings.node.port or NODE_PORT})
    own_addresses = select_known_addresses(node, advertised_addresses(node, reached=None))
    provider_urls = [settings.rental.provider_urls[provider] for provider in providers]
    return choose_join_route(state, node.node_id, own_addresses, provider_urls, settings.rental.source)


def _find_join_blockers(settings: Settings, state: ClusterState, route: JoinRoute) -> Iterator[str]:
    """Yield why rented machines could not join the node that is about to start, or not download RingRift from it."""
    if is_non_voter(state, settings.node.node_id) and not route.addresses:
        yield describe_unreachable([contact.address for contact in list_voter_contacts(state)])
    if problem := explain_open_cluster(state, settings.node):
        yield problem
    if settings.rental.source is None:
        try:
            build_source_package()
        except StorageError as error:
            yield NO_SOURCE.format(why=error)


def _find_start_blockers(settings: Settings, state: ClusterState) -> Iterator[str]:
    """Yield why the node could not start, or would have no work for machines."""
    node = settings.node
    family = socket.AF_INET6 if ":" in node.host else socket.AF_INET
    try:
        socket.create_server((node.host, node.port), family=family).close()
    except OSError as error:
        yield f"cannot listen on port {node.port} ({error.strerror}); free it, or set node.host and node.port"
    if (refusal := explain_low_memory(settings)) is not None:
        yield refusal
    if state.halt is not None:
        yield _describe_halt(node.data_dir.absolute())


# ---- both cases ----


def _describe_halt(data_dir: Path) -> str:
    return f"the cluster is halted; run `{format_command('loop --resume', data_dir)}`"


def _drop_budget_setting(loaded: LoadedSettings) -> LoadedSettings:
    """Remove `rental.budget_dollars` from the settings, since --budget takes precedence."""
    rental = loaded.settings.rental
    if "budget_dollars" not in rental.mentioned:
        return loaded
    values = {name: getattr(rental, name) for name in rental.model_fields_set - {"budget_dollars"}}
    settings = loaded.settings.model_copy(update={"rental": RentalSettings(**values)})
    remark = "rental.budget_dollars is ignored, because --budget is given"
    return replace(loaded, settings=settings, remarks=(*loaded.remarks, remark))


def _print_plan_notes(loaded: LoadedSettings, plan: RentalPlan, dollars: float | None) -> None:
    """Print the remarks on the settings, and how the plan that will apply differs from the plan in the file."""
    for remark in loaded.remarks:
        typer.echo(f"note: {remark}", err=True)
    file_plan = loaded.settings.rental.plan
    conflicts = plan_edits.find_plan_differences(file_plan, plan)
    if conflicts:
        typer.echo(
            f"warning: keeping {plan_edits.describe_plan_values(plan, conflicts)}, which an admin has set; to apply "
            "the file's values, run this command again while the node is running",
            err=True,
        )

    omitted_names = [name for name in plan_edits.find_plan_differences(plan, file_plan) if name not in conflicts]
    values = plan_edits.describe_plan_values(plan, omitted_names)
    if omitted_names and dollars is None:
        typer.echo(f"note: keeping {values}, which the file does not mention", err=True)


def _find_missing_key(plan: RentalPlan, providers_with_key: Collection[str]) -> Iterator[str]:
    planned_providers = dict.fromkeys(request.provider for request in plan.machines)
    if planned_providers and set(providers_with_key).isdisjoint(planned_providers):
        variables = " or ".join(API_KEY_VARIABLES[provider] for provider in planned_providers)
        yield f"the node has no API key for these machines; start it with {variables} set"
