"""Which machine is asked to check its GPU or to shut itself down, and what its result means."""

from functools import partial

import pytest

from managers.rental.cluster_view import ClusterView, RentedNodeActivity
from managers.rental.proof.machine_checks import (
    advance_shutdown,
    list_due_checks,
    record_call_error,
    record_check_result,
)
from managers.rental.proof.records import ProofStep, failed, passed
from managers.rental.provider import MachineStatus
from ringrift_core.config.rental_section import RentalSettings
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, build_proof, build_rental

NAME = build_rental().name


@pytest.mark.parametrize(
    ("fields", "proof", "steps"),
    [
        ({"gpus": 1}, build_proof(1), ["gpu"]),
        ({}, build_proof(0), ["training"]),
        ({"gpus": 1}, build_proof(2), ["training"]),
        ({"gpus": 1}, build_proof(3), ["gauntlet"]),
        ({"gpus": 1}, build_proof(4), []),
        ({"gpus": 1, "phase": "starting"}, build_proof(1), []),
        ({"gpus": 1}, build_proof(1).with_machine_result(NAME, passed(ProofStep.GPU, "")), ["training"]),
        ({"phase": "ending"}, build_proof(4, shutdown_machine=NAME), ["shutdown"]),
        ({"phase": "ending"}, build_proof(4), []),
        ({"phase": "draining"}, build_proof(4, shutdown_machine=NAME), []),
        ({"phase": "ending", "absent_at": NOW}, build_proof(4, shutdown_machine=NAME), []),
    ],
)
def test_a_machine_is_asked_only_when_it_is_ready_and_its_result_is_missing(fields, proof, steps):
    ledger = build_ledger(build_rental(**fields), proofs={"vast": proof})
    assert [step for _, step in list_due_checks(ledger)] == steps


def test_late_responses_do_not_change_a_finished_proof():
    ledger = build_ledger(build_rental(gpus=1), proofs={"vast": build_proof(5)})
    assert record_check_result(ledger, NAME, failed(ProofStep.GPU, "late"), NOW) == ledger
    assert record_call_error(ledger, build_rental(), "late") == ledger


def test_the_newest_online_machine_without_a_long_job_tests_the_shutdown():
    online = partial(build_rental, heard_at=NOW)
    ledger = build_ledger(
        online("old", planned_at=1),
        online("aa", planned_at=2),
        online("busy"),
        online("other", provider="runpod"),
        online("leaving", "draining"),
        build_rental("silent"),
        proofs={"vast": build_proof(4)},
    )
    nodes = {
        rental.node_name: RentedNodeActivity(True, is_busy=rental.machine_id == "busy")
        for rental in ledger.rentals.values()
    }
    ledger = advance_shutdown(ledger, "vast", ClusterView(nodes), RentalSettings(), NOW)
    assert (ledger.proofs["vast"].shutdown_machine, ledger.rentals[NAME].phase) == (NAME, "draining")


def advance(*rentals, **fields):
    ledger = build_ledger(*rentals, proofs={"vast": build_proof(4, shutdown_machine=NAME, **fields)})
    return advance_shutdown(ledger, "vast", ClusterView(), RentalSettings(lag_seconds=300), NOW).proofs["vast"]


@pytest.mark.parametrize("rentals", [[], [build_rental(status=MachineStatus.STOPPED)]])
def test_a_machine_that_is_lost_before_it_is_asked_proves_nothing(rentals):
    assert advance(*rentals) == build_proof(4)


@pytest.mark.parametrize(
    ("waited_s", "absent_at", "failures"),
    [(299, 0, []), (300, NOW, []), (300, 0, ["vast had not confirmed its shutdown after 300 s (no route)"])],
)
def test_a_shutdown_fails_if_the_machine_stays_listed(waited_s, absent_at, failures):
    proof = advance(
        build_rental(absent_at=absent_at), is_shutdown_requested=True, waited_s=waited_s, call_error="no route"
    )
    assert [result.detail for result in proof.machine_results.values()] == failures
