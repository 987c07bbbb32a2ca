"""Evaluates the steps of each provider's proof at every poll. Pure.

One faulty host does not fail a proof: its machine is replaced, up to MACHINE_FAILURES_MAX.
"""

from collections.abc import Sequence

from managers.rental.cluster_view import ClusterView
from managers.rental.deadlines import EXPIRED
from managers.rental.ledger import Ledger, Rental, RentalPhase
from managers.rental.proof.machine_checks import advance_shutdown
from managers.rental.proof.records import (
    ProofStep,
    ProviderProof,
    StepOutcome,
    StepResult,
    failed,
    passed,
    skipped,
)
from managers.rental.proof.verdict import forget_expired_proofs, is_proof_required
from managers.rental.typed_replace import replace
from ringrift_core.config.rental_section import PROOF_MACHINES, RentalSettings
from ringrift_core.units import MINUTE_S

# A step fails once this many machines have failed it. Hosts that never start are common, so joining gets two rounds.
MACHINE_FAILURES_MAX = {
    ProofStep.JOIN: 2 * PROOF_MACHINES,
    ProofStep.GPU: 3,
    ProofStep.TRAINING: 2,
    ProofStep.GAUNTLET: 2,
    ProofStep.SHUTDOWN: 2,
}
POLL_GAP_MAX_S = 60.0  # a longer gap between polls means that the renter slept or was stopped, and does not count


def advance_proofs(ledger: Ledger, cluster: ClusterView, settings: RentalSettings, now: float) -> Ledger:
    """Advance the proof of each provider. Call it directly after `update_rental_phases`, with the same time."""
    ledger = forget_expired_proofs(ledger, now)
    if ledger.end or ledger.end_all_at or ledger.is_exhausted or not is_proof_required(ledger, settings):
        # A machine that was to shut itself down is now destroyed like the others.
        for provider, proof in ledger.proofs.items():
            ledger = ledger.with_proof(provider, replace(proof, shutdown_machine=None))
        return ledger

    rentals = [rental for rental in ledger.rentals.values() if rental.machine_id]  # other orders may still be refused
    providers = {rental.provider for rental in rentals} | ledger.proofs.keys()
    for provider in sorted(providers):
        machines = [rental for rental in rentals if rental.provider == provider]
        proof = ledger.proofs.get(provider) or _begin_proof(machines, now)
        ledger = ledger.with_proof(provider, _observe_machines(proof, machines, now))
        ledger = _finish_steps(ledger, provider, machines, settings)
        if ledger.proofs[provider].pending_steps == [ProofStep.SHUTDOWN]:
            ledger = advance_shutdown(ledger, provider, cluster, settings, now)
    return ledger


def _begin_proof(machines: Sequence[Rental], now: float) -> ProviderProof:
    """Begin a proof, unless a fleet is already working, as when `rental.follow_gains` has just been turned on."""
    working_count = sum(rental.games > 0 for rental in machines)
    if working_count <= PROOF_MACHINES:
        return ProviderProof(polled_at=now)
    detail = f"{working_count} machines were already working"
    return ProviderProof(polled_at=now, results=tuple(skipped(step, detail) for step in ProofStep))


def _observe_machines(proof: ProviderProof, machines: Sequence[Rental], now: float) -> ProviderProof:
    """Advance the proof's clock, and record the machines that have just failed to start."""
    if not machines:
        return proof
    has_joined = proof.first_joined_at is not None or any(rental.phase is RentalPhase.JOINED for rental in machines)
    if proof.pending_steps and has_joined:
        waited_s = proof.waited_s + min(max(0.0, now - proof.polled_at), POLL_GAP_MAX_S)
        proof = replace(proof, first_joined_at=proof.first_joined_at or now, waited_s=waited_s)

    if ProofStep.JOIN in proof.pending_steps:
        for rental in machines:
            has_just_ended = rental.phase is RentalPhase.ENDING and rental.since == now
            if has_just_ended and not rental.heard_at and rental.why != EXPIRED:
                proof = proof.with_machine_result(rental.name, failed(ProofStep.JOIN, rental.why))
    return replace(proof, polled_at=now)


def _finish_steps(ledger: Ledger, provider: str, machines: Sequence[Rental], settings: RentalSettings) -> Ledger:
    """Record the result of each pending step that has one. The first pending step fails when its time is up."""
    proof = ledger.proofs[provider]
    for step in proof.pending_steps:
        result = _evaluate_step(step, proof, machines) or _find_repeated_failure(step, proof)
        if result is not None and proof.failure is None:
            proof = proof.with_result(result)

    if proof.pending_steps and proof.waited_s >= MINUTE_S * settings.trial_minutes:
        timeout = f"it did not finish within {settings.trial_minutes:g} minutes (rental.trial_minutes)"
        detail = f"{timeout}: {proof.call_error}" if proof.call_error else timeout
        proof = proof.with_result(failed(proof.pending_steps[0], detail))
    return ledger.with_proof(provider, proof)


def _evaluate_step(step: ProofStep, proof: ProviderProof, machines: Sequence[Rental]) -> StepResult | None:
    """Return the result of a step that depends on all machines, if it has one. machine_checks.py records the others."""
    if step is ProofStep.JOIN:
        return _evaluate_join(proof, machines)
    return _evaluate_gpus(proof, machines) if step is ProofStep.GPU else None


def _evaluate_join(proof: ProviderProof, machines: Sequence[Rental]) -> StepResult | None:
    """Wait for the first machines, but not for the replacement of one that failed."""
    joined_count = sum(rental.phase is RentalPhase.JOINED for rental in machines)
    is_any_starting = any(rental.phase is RentalPhase.STARTING for rental in machines)
    if not joined_count or (is_any_starting and not _list_machine_failures(ProofStep.JOIN, proof)):
        return None
    return passed(ProofStep.JOIN, "1 machine joined" if joined_count == 1 else f"{joined_count} machines joined")


def _evaluate_gpus(proof: ProviderProof, machines: Sequence[Rental]) -> StepResult | None:
    """Wait until every joined machine with a GPU is checked. Those that failed have been released."""
    joined_machines = [rental for rental in machines if rental.phase is RentalPhase.JOINED]
    if ProofStep.JOIN in proof.pending_steps or not joined_machines:
        return None
    gpu_machines = [rental.name for rental in joined_machines if rental.gpus]
    if not gpu_machines:
        return None if any(rental.gpus for rental in machines) else skipped(ProofStep.GPU, "the machines have no GPU")
    if all(name in proof.machine_results for name in gpu_machines):
        return proof.machine_results[gpu_machines[0]]
    return None


def _find_repeated_failure(step: ProofStep, proof: ProviderProof) -> StepResult | None:
    failures = _list_machine_failures(step, proof)
    if not failures or len(failures) < MACHINE_FAILURES_MAX[step]:
        return None
    return failed(step, f"{len(failures)} machines failed; the last one: {failures[-1].detail}")


def _list_machine_failures(step: ProofStep, proof: ProviderProof) -> list[StepResult]:
    results = proof.machine_results.values()
    return [result for result in results if result.step is step and result.outcome is StepOutcome.FAILED]
