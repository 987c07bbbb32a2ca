"""Runs beside the node that `ringrift rent` has started: begins the rental, reports on it, and ends it.

    Ctrl-C, or the terminal closes    the machines hand over their games and are destroyed, then the node stops
    a further signal                  the machines are destroyed at once, without waiting for the providers' lists
    SIGTERM                           the node stops and the rental stays, because a service may be restarting

When renting ends by itself the node keeps running, so that its dashboard stays available.
"""

import asyncio
from contextlib import suppress

from managers.rental.cost_report import BudgetChangeRequest, CostReport, explain_rental_end
from managers.rental.limits import shutdown_reserve_s
from managers.rental.plan_edits import close_rental, end_own_machines
from managers.runtime.every import wait_for_tick
from managers.state.printable_line import one_line
from p2p.node.display import NodeDisplay
from p2p.node.orchestrator import Node
from p2p.node.shutdown_signals import ShutdownState
from p2p.rental.proof.trial_report import ProofProgress, is_trial_over
from p2p.rental.service import RentalService
from ringrift_core.config.rental_section import RentalSettings
from ringrift_core.errors import RingriftError
from ringrift_core.units import MINUTE_S

REPORT_S = 5.0  # time between two checks for new phases of machines, and for the end of renting
REASON_CHARS_MAX = 200  # displays shorten long lines, and the amounts after the reason must still fit
LEAVING_POLL_S = 1.0
DESTROY_NOW_S = 30.0  # how long the node still runs after a second signal, at most


async def accompany_rental(node: Node, stop: ShutdownState, display: NodeDisplay, *, dollars: float | None) -> None:
    """Apply the `dollars` of --budget, and report on the rental until a stop signal arrives.

    The rental is ended only if that signal came from the terminal.
    """
    renting = node.renting
    if not renting.has_provider_key:
        await stop.requested.wait()
        return

    if dollars is not None:
        await _apply_budget(renting, dollars, stop, display)
    progress = ProofProgress(display.show_message)
    await _report_until_stopped(renting, stop, display, progress)
    if not stop.is_from_terminal:
        return
    if (renting_node := renting.other_renting_node) is not None:
        display.show_message(
            f"{renting_node} keeps renting; to stop that, run `ringrift rent --end-all` there with its --data-dir"
        )
    elif renting.ledger.rentals or renting.renter is not None:
        await _end_rental(renting, node.local.settings.rental, stop, display, progress)


async def accompany_trial(
    node: Node, stop: ShutdownState, display: NodeDisplay, *, request: BudgetChangeRequest
) -> None:
    """Begin a trial, show its steps, and return when its machines are gone. Any stop signal ends it."""
    renting = node.renting
    await renting.set_budget(request)
    progress = ProofProgress(display.show_message)
    while not stop.requested.is_set():
        costs = renting.cost_report()
        progress.show_changes(costs)
        if is_trial_over(costs):
            break
        await _wait_unless_stopped(stop)
    await _end_rental(renting, node.local.settings.rental, stop, display, progress)


async def _apply_budget(renting: RentalService, dollars: float, stop: ShutdownState, display: NodeDisplay) -> None:
    """Apply the budget as soon as the cluster accepts writes, unless another node is renting."""
    last_error = ""
    while not stop.requested.is_set():
        if (renting_node := renting.other_renting_node) is not None:
            display.show_message(
                f"warning: --budget is not applied, because {renting_node} is renting; run the command there"
            )
            return
        try:
            await renting.apply_start_budget(dollars)
        except RingriftError as error:
            if str(error) != last_error:
                last_error = str(error)
                display.show_message(f"warning: --budget is not applied yet: {error}")
            await _wait_unless_stopped(stop)
        else:
            return


async def _report_until_stopped(
    renting: RentalService, stop: ShutdownState, display: NodeDisplay, progress: ProofProgress
) -> None:
    last_message = None
    while not stop.requested.is_set():
        costs = renting.cost_report()
        progress.show_changes(costs)
        message = _describe_end(costs)
        if message is not None and message != last_message:
            display.show_message(message)
            if not costs.machines:
                display.show_message(
                    "the node keeps running; to rent again, press Ctrl-C and repeat your command with --budget"
                )
        last_message = message
        await _wait_unless_stopped(stop)


def _describe_end(costs: CostReport) -> str | None:
    """Say why renting has ended, and what it has cost once the machines are gone. Return None while it continues."""
    reason = explain_rental_end(costs)
    if reason is None:
        return None
    if costs.machines:
        return f"releasing the rented machines: {one_line(reason)}"
    spent_before = 0.0 if costs.allowance is None else costs.allowance.spent_before
    return (
        f"renting has ended: {one_line(reason, REASON_CHARS_MAX)}; no machines are left, "
        f"{costs.dollars - spent_before:.2f} dollars were spent and {costs.unspent_dollars:.2f} are unspent"
    )


async def _end_rental(
    renting: RentalService, settings: RentalSettings, stop: ShutdownState, display: NodeDisplay, progress: ProofProgress
) -> None:
    """Drain and destroy the machines. The command warns about any that are left when this gives up."""
    try:
        await renting.change_ledger(close_rental)
    except RingriftError as error:
        display.show_message(f"warning: could not record the end of the rental: {error}")
        # A running renter destroys the machines even if the ledger cannot be written, as on a full disk.
        if renting.renter is None:
            return

    machine_count = len(renting.ledger.rentals)
    if machine_count:
        drain_time = "1 minute" if settings.drain_minutes == 1 else f"{settings.drain_minutes:g} minutes"
        display.show_message(
            f"ending the rental: the machines have up to {drain_time} to hand over their games; "
            "press Ctrl-C again to destroy them at once"
        )
    limit_s = MINUTE_S * settings.drain_minutes + settings.lag_seconds + shutdown_reserve_s(settings, machine_count)
    with suppress(TimeoutError):
        async with asyncio.timeout(limit_s):
            while renting.ledger.rentals and not stop.at_once.is_set():
                await wait_for_tick(LEAVING_POLL_S)
                progress.show_changes(renting.cost_report())

    if renting.ledger.rentals:
        display.show_message(f"destroying the rented machines, which takes up to {DESTROY_NOW_S:g} s")
        await _destroy_now(renting)
    elif message := _describe_end(renting.cost_report()):
        display.show_message(message)


async def _destroy_now(renting: RentalService) -> None:
    """Destroy all machines, and wait until the provider no longer lists them. Do not wait for a second listing."""
    with suppress(TimeoutError):
        async with asyncio.timeout(DESTROY_NOW_S):
            while any(rental.is_still_billed for rental in renting.ledger.rentals.values()):
                with suppress(RingriftError):  # each request makes the renter list and destroy machines at once
                    await renting.change_ledger(end_own_machines)
                await wait_for_tick(LEAVING_POLL_S)


async def _wait_unless_stopped(stop: ShutdownState) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(REPORT_S):
            await stop.requested.wait()
