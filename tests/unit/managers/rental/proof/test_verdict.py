"""What passed and failed proofs mean for the rental."""

import pytest

from managers.rental.plan_edits import grant_allowance
from managers.rental.proof.records import ProofStep, failed
from managers.rental.proof.verdict import (
    apply_proof_verdicts,
    end_stalled_trial,
    explain_order_hold,
    forget_expired_proofs,
)
from ringrift_core.config.rental_section import MachineRequest, RentalSettings
from tests.unit.managers.rental.ledger_records import (
    NOW,
    build_ledger,
    build_proof,
    build_rental,
    list_phases,
    plan_with,
)

FAILED = build_proof(1, polled_at=NOW).with_result(failed(ProofStep.GPU, "wrong"))
TWO_PROVIDERS = plan_with(machines=(MachineRequest(provider="vast"), MachineRequest(provider="runpod")))


@pytest.mark.parametrize(("is_trial", "kept"), [(False, {"failed", "new"}), (True, {"failed", "new", "passed"})])
def test_only_passed_steps_expire_and_not_during_a_trial(is_trial, kept):
    ledger = build_ledger(proofs={"failed": FAILED, "new": build_proof(), "passed": build_proof(5)}, is_trial=is_trial)
    assert forget_expired_proofs(ledger, NOW + 7200).proofs.keys() == kept
    assert forget_expired_proofs(ledger, NOW + 60) == ledger


@pytest.mark.parametrize(
    ("fields", "follow_gains", "cause", "phases"),
    [
        ({}, True, "proof_failed", ["joined", "joined"]),
        ({}, False, None, ["joined", "joined"]),
        ({"plan": TWO_PROVIDERS}, True, None, ["draining", "joined"]),
        ({"plan": TWO_PROVIDERS, "is_trial": True}, False, "proof_failed", ["joined", "joined"]),
    ],
)
def test_a_failed_proof_ends_renting_unless_another_provider_may_work(fields, follow_gains, cause, phases):
    ledger = build_ledger(build_rental(), build_rental("bb", provider="runpod"), proofs={"vast": FAILED}, **fields)
    ledger = apply_proof_verdicts(ledger, RentalSettings(follow_gains=follow_gains), NOW)
    assert (ledger.end and ledger.end.cause, list_phases(ledger)) == (cause, phases)


@pytest.mark.parametrize(
    ("steps", "is_trial", "goal"), [(2, False, "finish a training run"), (5, False, ""), (5, True, "join the cluster")]
)
def test_unproven_providers_share_two_machines(steps, is_trial, goal):
    ledger = build_ledger(build_rental(), build_rental("bb"), proofs={"vast": build_proof(steps)}, is_trial=is_trial)
    assert (
        explain_order_hold(ledger, "runpod", RentalSettings()).removeprefix("waiting for the first 2 machines to ")
        == goal
    )


@pytest.mark.parametrize(
    ("changes", "has_ended"),
    [
        ({}, True),
        ({"is_trial": False}, False),
        ({"rentals": {"aa": build_rental()}}, False),
        ({"end_all_at": NOW}, False),
        ({"exhausted_budget": 10}, False),
        ({"proofs": {"vast": build_proof(polled_at=NOW + 1)}}, False),
    ],
)
def test_a_trial_fails_after_the_time_of_a_start_without_any_machine(changes, has_ended):
    ledger = grant_allowance(build_ledger(), 10, ["vast"], NOW).model_copy(update={"is_trial": True} | changes)
    ledger = end_stalled_trial(ledger, "no offers", RentalSettings(start_minutes=20), NOW + 1200)
    assert (ledger.end is not None) == has_ended
