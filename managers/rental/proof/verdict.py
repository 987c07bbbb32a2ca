"""What the proofs mean for orders, for rented machines and for the rental as a whole. Pure."""

from collections.abc import Mapping

from managers.rental.ledger import Ledger, RentalEndCause
from managers.rental.limits import release_machines
from managers.rental.proof.records import JOB_STEPS, ProofStep, ProviderProof, StepResult
from managers.rental.typed_replace import replace
from ringrift_core.config.rental_section import PROOF_MACHINES, RentalSettings
from ringrift_core.units import MINUTE_S

EXPIRY_S = 3600.0  # a passed proof is repeated after this long without any machine, since the setup may have changed
STEP_GOALS = {
    ProofStep.JOIN: "join the cluster",
    ProofStep.GPU: "pass the GPU check",
    ProofStep.TRAINING: "finish a training run",
    ProofStep.GAUNTLET: "finish a gauntlet",
    ProofStep.SHUTDOWN: "pass the self-shutdown test",
}


def is_proof_required(ledger: Ledger, settings: RentalSettings) -> bool:
    """Whether machines have to pass the proof."""
    return settings.follow_gains or ledger.is_trial


def forget_expired_proofs(ledger: Ledger, now: float) -> Ledger:
    """Forget passed steps if nothing has been rented for EXPIRY_S. Failures, and those of single starts, are kept."""
    if ledger.is_trial or _time_without_machines_s(ledger, now) < EXPIRY_S:
        return ledger
    proofs = {provider: proof for provider, proof in ledger.proofs.items() if proof.failure or not proof.results}
    return replace(ledger, proofs=proofs)


def explain_order_hold(ledger: Ledger, provider: str, settings: RentalSettings) -> str:
    """Return why the proofs allow no further machine at a provider, or "" if they allow one."""
    if not is_proof_required(ledger, settings):
        return ""
    proof = ledger.proofs.get(provider, ProviderProof())
    if proof.failure is not None:
        return describe_failure(provider, proof.failure)
    if proof.has_passed:
        return f"the trial at {provider} has passed" if ledger.is_trial else ""

    # All providers that are not proven yet share the limit.
    proven = set() if ledger.is_trial else {name for name, other in ledger.proofs.items() if other.has_passed}
    unproven_machines = [rental for rental in ledger.rentals.values() if rental.provider not in proven]
    if len(unproven_machines) < PROOF_MACHINES:
        return ""
    pending_steps = (
        ledger.proofs.get(unproven_machines[0].provider, ProviderProof()).pending_steps or proof.pending_steps
    )
    return f"waiting for the first {PROOF_MACHINES} machines to {STEP_GOALS[pending_steps[0]]}"


def explain_plan_hold(ledger: Ledger, settings: RentalSettings) -> str:
    """Return why the proofs allow no further machine at any provider of the plan, or "" if they allow one."""
    holds = [explain_order_hold(ledger, request.provider, settings) for request in ledger.plan.machines]
    return "; ".join(dict.fromkeys(holds)) if all(holds) else ""


def describe_failure(provider: str, failure: StepResult) -> str:
    """Name the step that failed, and why."""
    return f"the first machines at {provider} did not {STEP_GOALS[failure.step]}: {failure.detail}"


def apply_proof_verdicts(ledger: Ledger, settings: RentalSettings, now: float) -> Ledger:
    """End a finished trial. After a failure, release that provider's machines, and end unless another one may work."""
    if not ledger.proofs or not is_proof_required(ledger, settings):
        return ledger
    failures = {provider: proof.failure for provider, proof in ledger.proofs.items() if proof.failure is not None}
    if not failures:
        if ledger.is_trial and all(proof.has_passed for proof in ledger.proofs.values()):
            return ledger.with_end(RentalEndCause.TRIAL_FINISHED, "the trial has passed", now)
        return ledger

    reason = "; ".join(describe_failure(provider, failure) for provider, failure in failures.items())
    if ledger.is_trial or not _may_another_provider_work(ledger, failures, settings, now):
        return ledger.with_end(RentalEndCause.PROOF_FAILED, reason, now)
    machines = [rental for rental in ledger.rentals.values() if rental.provider in failures]
    return release_machines(ledger, machines, now, reason)


def end_stalled_trial(ledger: Ledger, wait_reason: str, settings: RentalSettings, now: float) -> Ledger:
    """Fail a trial that has had no machine for as long as a start may take. `wait_reason` says why it has none."""
    if not ledger.is_trial or ledger.allowance is None or ledger.rentals or ledger.end_all_at or ledger.is_exhausted:
        return ledger
    active_at = max([ledger.allowance.at, *(proof.polled_at for proof in ledger.proofs.values())])
    if now - active_at < MINUTE_S * settings.start_minutes:
        return ledger
    return ledger.with_end(RentalEndCause.PROOF_FAILED, f"no machine could be rented: {wait_reason}", now)


def _may_another_provider_work(
    ledger: Ledger, failures: Mapping[str, StepResult], settings: RentalSettings, now: float
) -> bool:
    other_providers = {request.provider for request in ledger.plan.machines} - failures.keys()
    if any(ledger.proofs.get(provider, ProviderProof()).has_passed for provider in other_providers):
        return True
    if not other_providers or any(failure.step in JOB_STEPS for failure in failures.values()):
        return False  # the same jobs would fail at another provider
    return _time_without_machines_s(ledger, now) < MINUTE_S * settings.start_minutes  # it may have no offers


def _time_without_machines_s(ledger: Ledger, now: float) -> float:
    return 0.0 if ledger.rentals else now - max((proof.polled_at for proof in ledger.proofs.values()), default=now)
