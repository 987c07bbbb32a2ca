"""Presents a proof to people: its steps as they finish, and the report of `rent --trial`."""

import platform
from collections.abc import Callable, Iterable

from managers.rental.cost_report import CostReport, explain_rental_end
from managers.rental.ledger import RentalEndCause
from managers.rental.proof.records import ProofStep, StepResult
from managers.runtime.redaction import make_printable, redact_lines
from ringrift_core.config.version import full_version


class ProofProgress:
    """Shows the result of each step once, and during a trial also what keeps it from renting."""

    def __init__(self, show: Callable[[str], None]) -> None:
        self._show = show
        self._shown_lines = list[str]()

    def show_changes(self, costs: CostReport) -> None:
        """Show what is new since the last call."""
        lines = [
            f"proof at {provider}: {_describe_result(result)}"
            for provider, proof in costs.proofs.items()
            for result in proof.results
        ]
        if costs.is_trial and costs.waits and not costs.machines and not is_trial_over(costs):
            lines.append(f"no machine is rented yet: {costs.waits}")
        for line in lines:
            if line not in self._shown_lines:
                self._show(make_printable(line))
        self._shown_lines = lines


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
    return "\n".join(redact_lines(lines, secrets)) + "\n"


def _describe_result(result: StepResult) -> str:
    return f"{result.step} {result.outcome}: {result.detail}"
