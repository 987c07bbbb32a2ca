"""Presents a rental to people: its machines and the steps of its proof, and the report of `rent --trial`."""

import platform
from collections.abc import Callable, Iterable

from managers.rental.cost_report import CostReport, MachineCosts, explain_rental_end
from managers.rental.ledger import FailureReport, RentalEndCause, RentalPhase
from managers.rental.proof.records import ProofStep, StepResult
from managers.runtime.redaction import make_printable, redact_lines
from ringrift_core.config.version import full_version

SHOWN_OUTPUT_LINES = 5  # of a failed machine, while renting continues; the trial's report has all that were kept
PHASE_TEXTS = {
    RentalPhase.PLANNED: "is being ordered",
    RentalPhase.REQUESTED: "was ordered, but the provider has not confirmed it",
    RentalPhase.STARTING: "is starting",
    RentalPhase.JOINED: "has joined",
    RentalPhase.DRAINING: "is handing over its work",
    RentalPhase.ENDING: "is being destroyed",
}


class ProofProgress:
    """Shows each new phase of a machine, each failure and each step's result once, and each new reason to wait."""

    def __init__(self, show: Callable[[str], None]) -> None:
        self._show = show
        self._shown_lines = list[str]()
        self._wait_reason = ""
        self._phases = dict[str, RentalPhase]()
        self._reported_machines = set[str]()

    def show_changes(self, costs: CostReport) -> None:
        """Show what is new since the last call."""
        self._show_machines(costs)
        lines = [
            f"proof at {provider}: {_describe_result(result)}"
            for provider, proof in costs.proofs.items()
            for result in proof.results
        ]
        for line in lines:
            if line not in self._shown_lines:
                self._show(make_printable(line))
        self._shown_lines = lines
        self._show_wait(costs)

    def _show_wait(self, costs: CostReport) -> None:
        if not costs.waits or explain_rental_end(costs) is not None:
            return
        if costs.waits != self._wait_reason:
            self._wait_reason = costs.waits
            status = "not renting more machines" if costs.machines else "no machine is rented yet"
            self._show(make_printable(f"{status}: {costs.waits}"))

    def _show_machines(self, costs: CostReport) -> None:
        phases = {machine.name: machine.phase for machine in costs.machines}
        changed = (machine for machine in costs.machines if machine.phase is not self._phases.get(machine.name))
        lines = [_describe_phase(machine) for machine in changed]
        for report in costs.failure_reports:
            if report.machine not in self._reported_machines:
                lines += describe_failure_report(report, SHOWN_OUTPUT_LINES)
        lines += [f"machine {name} is gone" for name in self._phases if name not in phases]
        for line in lines:
            self._show(make_printable(line))
        self._phases = phases
        self._reported_machines = {report.machine for report in costs.failure_reports}


def is_trial_over(costs: CostReport) -> bool:
    """Whether renting has ended and no machine is left."""
    return explain_rental_end(costs) is not None and not costs.machines


def has_trial_passed(costs: CostReport) -> bool:
    """Whether a trial has ended without a failed step."""
    return costs.end is not None and costs.end.cause is RentalEndCause.TRIAL_FINISHED


def format_trial_report(costs: CostReport, secrets: Iterable[str]) -> str:
    """Format the report to attach to a bug. It masks `secrets`, and anything else that looks like a credential."""
    spent_before = 0.0 if costs.allowance is None else costs.allowance.spent_before
    lines = [
        f"RingRift {full_version()}, Python {platform.python_version()}, {platform.system()} {platform.machine()}",
        f"result: {explain_rental_end(costs) or 'the trial did not finish'}",
        f"cost: {costs.dollars - spent_before:.2f} dollars",
        f"machines still rented: {len(costs.machines)}",
        *(f"requested type: {request.label}" for request in costs.plan.machines),
        *(f"rented type: {machine_type.kind}" for machine_type in costs.kinds),
        *(f"provider error: {error}" for error in costs.troubles),
    ]
    for provider, proof in costs.proofs.items():
        descriptions = {result.step: _describe_result(result) for result in proof.results}
        lines += ["", f"steps at {provider}:"]
        lines += ["  " + descriptions.get(step, f"{step} did not finish") for step in ProofStep]
        lines += [f"  {machine}: {_describe_result(result)}" for machine, result in proof.machine_results.items()]
    for report in costs.failure_reports:
        lines += ["", *describe_failure_report(report, len(report.output))]
    return "\n".join(redact_lines(lines, secrets)) + "\n"


def describe_failure_report(report: FailureReport, output_lines: int) -> list[str]:
    """Describe a machine that did not work, with this many of the last lines of its output."""
    no_step = "unknown" if report.output_error or report.output else "none; its container printed nothing"
    lines = [
        f"machine {report.machine} on host {report.host or 'unknown'} at {report.provider} failed: {report.reason}",
        f"  provider's message: {report.provider_message or 'none'}",
        f"  last step: {report.last_step or no_step}",
    ]
    if report.tunnel_error:
        lines.append(f"  no SSH tunnel: {report.tunnel_error}")
    if report.output_error:
        lines.append(f"  its output could not be read: {report.output_error}")
    return lines + [f"  | {line}" for line in report.output[-output_lines:]]


def _describe_phase(machine: MachineCosts) -> str:
    text = f"machine {machine.name} {PHASE_TEXTS[machine.phase]}"
    if machine.phase is RentalPhase.STARTING:
        offer = f"{machine.kind}; {machine.dollars_per_hour:.2f} dollars per hour"
        return f"{text} at {machine.provider} ({offer}); installing RingRift takes some minutes"
    return f"{text}: {machine.why}" if machine.why else text


def _describe_result(result: StepResult) -> str:
    return f"{result.step} {result.outcome}: {result.detail}"
