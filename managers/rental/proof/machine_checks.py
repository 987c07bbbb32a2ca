"""The steps of a proof that a machine carries out on request: the GPU check, two tiny jobs and its shutdown. Pure.

The machine that is to shut itself down drains like any other. The renter then asks it instead of calling the provider,
and only the provider's list counts as success. If the machine's key is refused, a provider's own stop time may do.
"""

from managers.rental.cluster_view import ClusterView
from managers.rental.ledger import Ledger, Rental, RentalPhase
from managers.rental.ledger_updates import penalize_hosts, with_phase
from managers.rental.machine_health import FAULT_FAILURES
from managers.rental.proof.records import JOB_STEPS, ProofStep, ProviderProof, StepOutcome, StepResult, failed, passed
from managers.rental.proof.verdict import STEP_GOALS
from managers.rental.provider import MachineStatus
from managers.rental.typed_replace import replace
from ringrift_core.config.rental_section import RentalSettings


def list_due_checks(ledger: Ledger) -> list[tuple[Rental, ProofStep]]:
    """Return the requests to send to machines now. Each is repeated until it has a result."""
    checks = []
    for rental in ledger.rentals.values():
        proof = ledger.proofs.get(rental.provider)
        if proof is None:
            continue
        has_unchecked_gpu = rental.gpus > 0 and rental.name not in proof.machine_results
        is_to_shut_down = rental.phase is RentalPhase.ENDING and rental.name == proof.shutdown_machine
        if rental.phase is RentalPhase.JOINED and has_unchecked_gpu and ProofStep.GPU in proof.pending_steps:
            checks.append((rental, ProofStep.GPU))
        elif is_to_shut_down and not rental.absent_at and not proof.is_stop_scheduled:
            checks.append((rental, ProofStep.SHUTDOWN))
        elif (job_step := _next_job_step(proof)) is not None and rental is _choose_job_machine(ledger, rental.provider):
            checks.append((rental, job_step))
    return checks


def _next_job_step(proof: ProviderProof) -> ProofStep | None:
    return next((step for step in proof.pending_steps if step in JOB_STEPS), None)


def _choose_job_machine(ledger: Ledger, provider: str) -> Rental | None:
    """Return the machine that joined first, so that the proof does not wait for the others to start."""
    rentals = ledger.rentals.values()
    joined = (rental for rental in rentals if rental.provider == provider and rental.phase is RentalPhase.JOINED)
    return min(joined, key=lambda rental: rental.since, default=None)


def record_shutdown_request(ledger: Ledger, rental: Rental) -> Ledger:
    """Record that a machine is being asked to shut itself down. The first request starts its time limit."""
    proof = ledger.proofs.get(rental.provider)
    if proof is None or proof.is_shutdown_requested:
        return ledger
    return ledger.with_proof(rental.provider, replace(proof, is_shutdown_requested=True, waited_s=0.0))


def record_scheduled_stop(ledger: Ledger, rental: Rental, refusal: str) -> Ledger:
    """Record that the provider is to stop a machine that could not shut itself down. The time limit starts again."""
    proof = ledger.proofs.get(rental.provider)
    if proof is None or proof.shutdown_machine != rental.name:
        return ledger
    error = f"{refusal}, and its stop time has passed"
    return ledger.with_proof(rental.provider, replace(proof, is_stop_scheduled=True, waited_s=0.0, call_error=error))


def record_call_error(ledger: Ledger, rental: Rental, error: str) -> Ledger:
    """Remember why a machine did not respond, as the explanation in case its step times out."""
    proof = ledger.proofs.get(rental.provider)
    if proof is None or not proof.pending_steps:
        return ledger
    return ledger.with_proof(rental.provider, replace(proof, call_error=error))


def record_check_result(ledger: Ledger, machine: str, result: StepResult, now: float) -> Ledger:
    """Record what a machine has reported, unless the check is no longer due. A machine that failed is destroyed."""
    rental = ledger.rentals.get(machine)
    if rental is None or (rental, result.step) not in list_due_checks(ledger):
        return ledger
    proof = ledger.proofs[rental.provider]
    if result.step is ProofStep.SHUTDOWN:
        if result.outcome is StepOutcome.FAILED:
            return _give_up_shutdown(ledger, rental, result.detail, now)
        return ledger  # the provider's list has to confirm it

    if result.step in JOB_STEPS and result.outcome is not StepOutcome.FAILED:
        return ledger.with_proof(rental.provider, proof.with_result(result))

    ledger = ledger.with_proof(rental.provider, proof.with_machine_result(machine, result))
    if result.outcome is not StepOutcome.FAILED:
        return ledger
    ending = with_phase(rental, RentalPhase.ENDING, now, f"it did not {STEP_GOALS[result.step]}")
    return penalize_hosts(ledger.with_rentals(ending), [rental], now, FAULT_FAILURES)


def advance_shutdown(
    ledger: Ledger, provider: str, cluster: ClusterView, settings: RentalSettings, now: float
) -> Ledger:
    """Choose the machine that shuts itself down, or compare its state with the provider's list."""
    proof = ledger.proofs[provider]
    name = proof.shutdown_machine
    if name is None:
        return _begin_shutdown(ledger, provider, cluster, now)

    rental = ledger.rentals.get(name)
    if not proof.is_shutdown_requested:
        # A machine that disappears before it is asked proves nothing.
        is_lost = rental is None or rental.status in {MachineStatus.STOPPED, MachineStatus.FAILED}
        return ledger.with_proof(provider, replace(proof, shutdown_machine=None)) if is_lost else ledger

    if proof.is_stop_scheduled and (rental is None or rental.status is MachineStatus.STOPPED):
        detail = f"{name} may not shut itself down, but {provider} stopped it at its stop time"
    elif rental is None:
        detail = f"{name} destroyed itself, and {provider} no longer lists it"
    elif rental.status is MachineStatus.STOPPED:
        detail = f"{name} stopped itself but could not destroy itself; the disk of a stopped machine is still billed"
    elif proof.waited_s >= settings.lag_seconds and not rental.absent_at:
        timeout = f"{provider} had not confirmed its shutdown after {proof.waited_s:.0f} s"
        detail = f"{timeout} ({proof.call_error})" if proof.call_error else timeout
        return _give_up_shutdown(ledger, rental, detail, now)
    else:
        return ledger
    return ledger.with_proof(provider, proof.with_result(passed(ProofStep.SHUTDOWN, detail)))


def _begin_shutdown(ledger: Ledger, provider: str, cluster: ClusterView, now: float) -> Ledger:
    """Drain a machine that is online: if possible one that only plays selfplay, and among those the newest."""
    candidates = [
        rental
        for rental in ledger.rentals.values()
        if rental.provider == provider and rental.phase is RentalPhase.JOINED and rental.heard_at == now
    ]
    if not candidates:
        return ledger
    chosen = min(candidates, key=lambda rental: (cluster.nodes[rental.node_name].is_busy, -rental.planned_at))
    proof = replace(
        ledger.proofs[provider],
        shutdown_machine=chosen.name,
        is_shutdown_requested=False,
        is_stop_scheduled=False,
        call_error="",
    )
    ledger = ledger.with_proof(provider, proof)
    return ledger.with_rentals(with_phase(chosen, RentalPhase.DRAINING, now, "it is testing its own shutdown"))


def _give_up_shutdown(ledger: Ledger, rental: Rental, detail: str, now: float) -> Ledger:
    """Count a machine's failure to shut itself down, and let the renter destroy it."""
    proof = ledger.proofs[rental.provider].with_machine_result(rental.name, failed(ProofStep.SHUTDOWN, detail))
    ledger = ledger.with_proof(rental.provider, replace(proof, shutdown_machine=None))
    return ledger.with_rentals(with_phase(rental, RentalPhase.ENDING, now, "it could not shut itself down"))
