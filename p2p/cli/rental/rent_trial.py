"""`ringrift rent --trial`: rents two machines to test that renting works, and writes a report."""

import time
import uuid
from collections.abc import Callable
from dataclasses import replace
from functools import partial

import typer

from managers.machine.node_folder import NodeFolder
from managers.rental.cost_report import TRIAL_WHILE_RENTING, BudgetChangeRequest, CostReport, build_stored_cost_report
from managers.rental.ledger_storage import read_ledger
from managers.runtime.redaction import list_secret_settings
from p2p.cli.rental.rent_games import apply_budget_profile
from p2p.cli.rental.rent_preview import preview_running_node, preview_stopped_node, print_preview
from p2p.cli.rental.rental_costs import format_command
from p2p.cli.target_node import NodeTarget, call_node, parse_response
from p2p.rental.proof.trial_report import ProofProgress, format_trial_report, has_trial_passed, is_trial_over
from p2p.rental.providers.api_keys import read_api_keys
from ringrift_core.config.environment import copy_environment
from ringrift_core.config.loading import LoadedSettings
from ringrift_core.config.rental_section import PROOF_MACHINES
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RingriftError
from ringrift_core.storage import make_folder, write_atomic

TRIAL_DOLLARS = 3.0  # more than a trial costs, because a machine is ordered only if the money lasts for an hour
POLL_S = 5.0
REPORT_NAME = "rental-trial.txt"


def run_trial(
    loaded: LoadedSettings,
    target: NodeTarget,
    costs: CostReport | None,
    dollars: float | None,
    *,
    run_node: Callable[..., int],
    dry_run: bool,
    as_json: bool,
) -> int:
    """Run a trial and return the exit code.

    `costs` come from the running node. If they are None, `run_node` runs a node until the trial is over.
    """
    dollars = dollars or TRIAL_DOLLARS
    if costs is None:
        preview = preview_stopped_node(loaded, dollars, is_trial=True)
    else:
        preview = preview_running_node(loaded, target, costs, dollars)
    end_command = format_command("rent --end-all", preview.data_dir)
    if preview.costs.machines:
        preview = replace(preview, blockers=(*preview.blockers, f"{TRIAL_WHILE_RENTING} with `{end_command}`"))
    trial_rental = preview.rental.model_copy(update={"max_nodes": min(PROOF_MACHINES, preview.rental.max_nodes)})
    print_preview(replace(preview, rental=trial_rental, is_trial=True), dry_run=dry_run, as_json=as_json)
    if dry_run:
        return 0

    settings = preview.loaded.settings
    plan_values = settings.rental.mentioned
    request = BudgetChangeRequest(**plan_values, allow_dollars=dollars, request_id=uuid.uuid4().hex, trial=True)
    if costs is None:
        run_node(preview.loaded, as_json=as_json, trial=request)
        final_costs = _read_stored_result(settings, request)
    else:
        apply_budget_profile(target, preview.config_change)
        final_costs = _run_at_running_node(target, request, end_command)
    _write_report(final_costs, settings, as_json=as_json)
    return 0 if has_trial_passed(final_costs) else 1


def _read_stored_result(settings: Settings, request: BudgetChangeRequest) -> CostReport:
    ledger = read_ledger(NodeFolder(settings.node.data_dir).rental)
    if ledger is None or ledger.allowance is None or ledger.allowance.request_id != request.request_id:
        raise RingriftError("the trial has no result: the node stopped before it began, or another budget replaced it")
    return build_stored_cost_report(ledger)


def _run_at_running_node(target: NodeTarget, request: BudgetChangeRequest, end_command: str) -> CostReport:
    body = request.model_dump(mode="json", exclude_unset=True)
    costs = parse_response(CostReport, call_node(target, "/admin/budget", "POST", body))
    typer.echo(f"note: the node finishes the trial even if you leave. To stop it, run: {end_command}", err=True)
    progress = ProofProgress(partial(typer.echo, err=True))
    while not is_trial_over(costs):
        time.sleep(POLL_S)
        costs = parse_response(CostReport, call_node(target, "/costs"))
        if not costs.is_trial:
            raise RingriftError("the trial has no result: another budget or plan replaced it, and renting continues")
        progress.show_changes(costs)
    return costs


def _write_report(costs: CostReport, settings: Settings, *, as_json: bool) -> None:
    api_keys = [key.reveal() for key in read_api_keys(copy_environment()).values()]
    report = format_trial_report(costs, [*api_keys, *list_secret_settings(settings)])
    typer.echo(costs.model_dump_json() if as_json else report)

    folder = settings.node.data_dir.absolute()
    make_folder(folder)
    write_atomic(folder / REPORT_NAME, report.encode())
    typer.echo(f"wrote {folder / REPORT_NAME}; it has no keys or tokens, so you can attach it to a bug", err=True)
