"""`ringrift rent --end-all`: destroys all machines through the node, or else with the caller's own API key."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from http import HTTPStatus

import typer

from managers.rental.cost_report import CostReport, build_stored_cost_report
from managers.rental.ledger import MACHINE_PREFIX, Ledger, RentalPhase
from managers.rental.provider import ProviderError
from managers.report.text_format import count_with_noun
from p2p.cli.rental.rental_costs import format_other_machines
from p2p.cli.target_node import NodeTarget, call_node, parse_response
from p2p.rental.ledger_file import LedgerFile
from p2p.rental.providers.api_keys import read_api_keys
from p2p.rental.stopped_node import destroy_all_machines, find_other_machines
from p2p.transport.client.errors import NodeUnreachable, RequestError
from ringrift_core.config.environment import copy_environment
from ringrift_core.config.rental_section import RentalSettings
from ringrift_core.errors import RingriftError

POLL_S = 5.0
STUCK_POLLS = 12  # a node that has not begun to destroy the machines after this many polls is given up
NO_LEDGER = "no machines were rented from this folder, and no node here can destroy any: use --data-dir or --url"


def end_all_machines(
    settings: RentalSettings, file: LedgerFile, target: NodeTarget, *, is_local: bool
) -> CostReport | None:
    """Destroy all machines, and wait until the providers confirm it. Return the node's report if it has done that.

    `is_local` says that `target` is the node of the folder with the ledger `file`.
    """
    has_key = bool(read_api_keys(copy_environment()))
    try:
        costs = destroy_all_via_node(target, may_give_up=has_key)
    except NodeUnreachable:
        if not is_local:
            raise
        destroy_all_without_node(settings, file)
        return None
    except RingriftError as error:
        if not has_key or _is_meant_refusal(error):
            raise
        typer.echo(f"warning: using this shell's API key, since the node cannot end the rental: {error}", err=True)
    else:
        _warn_of_other_machines(costs.other_machines)
        return costs

    if is_local:
        destroy_all_without_node(settings, file)
        with suppress(RingriftError):  # this makes a node that still responds read its ledger again
            _fetch_costs(target)
    else:
        _destroy_all_of_remote_node(settings, _fetch_costs(target))
    return None


def destroy_all_via_node(target: NodeTarget, *, may_give_up: bool = False) -> CostReport:
    """Have the renting node destroy all machines, and wait until the providers confirm that none is left.

    With `may_give_up`, raise RingriftError if the node is not getting anywhere, as with a revoked key.
    """
    costs = parse_response(CostReport, call_node(target, "/admin/budget", "POST", {"end_all": True}))
    last_text = ""
    stuck_polls = 0
    while not costs.nothing_left:
        text = _describe_progress(costs)
        if text != last_text:
            typer.echo(text, err=True)
            last_text = text
        has_begun = all(machine.phase is RentalPhase.ENDING for machine in costs.machines)
        stuck_polls = 0 if has_begun and not costs.is_listing_failing else stuck_polls + 1
        if may_give_up and stuck_polls > STUCK_POLLS:
            raise RingriftError("; ".join(costs.troubles) or "it has not begun to do so")
        time.sleep(POLL_S)
        costs = _fetch_costs(target)
    return costs


def destroy_all_without_node(settings: RentalSettings, file: LedgerFile) -> None:
    """Destroy all machines that the node with this ledger has rented. Raise RingriftError without a ledger or key."""
    ledger = asyncio.run(file.read())
    if ledger is not None:
        _destroy_all(ledger, file.write, settings)
        return
    try:
        _warn_of_other_machines(asyncio.run(find_other_machines(settings, read_api_keys(copy_environment()))))
    except ProviderError as error:
        typer.echo(f"warning: cannot list the machines of your account: {error}", err=True)
    raise RingriftError(NO_LEDGER)


def _destroy_all_of_remote_node(settings: RentalSettings, costs: CostReport) -> None:
    """Find the machines by their names, since the ledger is on another machine."""

    async def discard(_ledger: Ledger) -> None:
        """Store nothing."""

    assert costs.name_prefix is not None, "every ledger has a prefix"
    if missing := {machine.provider for machine in costs.machines} - read_api_keys(copy_environment()).keys():
        raise RingriftError(f"machines are rented from {', '.join(sorted(missing))}, but no matching API key is set")
    cluster = costs.name_prefix.removeprefix(MACHINE_PREFIX).removesuffix("-")
    _destroy_all(Ledger(cluster=cluster, node=costs.node or "unknown"), discard, settings)


def _destroy_all(ledger: Ledger, save: Callable[[Ledger], Awaitable[None]], settings: RentalSettings) -> None:
    def show(current: Ledger) -> None:
        typer.echo(_describe_progress(build_stored_cost_report(current)), err=True)

    ledger = asyncio.run(destroy_all_machines(ledger, save, settings, read_api_keys(copy_environment()), show))
    _warn_of_other_machines(build_stored_cost_report(ledger).other_machines)


def _is_meant_refusal(error: RingriftError) -> bool:
    """Whether the node works and has refused: the caller may not ask, or another node would rent the machines again."""
    if not isinstance(error, RequestError):
        return False
    return error.status < HTTPStatus.INTERNAL_SERVER_ERROR and error.code != "no_key"


def _fetch_costs(target: NodeTarget) -> CostReport:
    return parse_response(CostReport, call_node(target, "/costs"))


def _describe_progress(costs: CostReport) -> str:
    text = f"{count_with_noun(len(costs.machines), 'machine')} not yet confirmed destroyed"
    return f"{text} ({'; '.join(costs.troubles)})" if costs.is_listing_failing else text


def _warn_of_other_machines(names: Sequence[str]) -> None:
    if names:
        typer.echo(f"warning: {format_other_machines(names)}", err=True)
