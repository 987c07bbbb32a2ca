"""Single polls of a proof. tests/unit/p2p/rental/test_proof.py runs whole proofs."""

import pytest

from managers.rental.cluster_view import ClusterView
from managers.rental.ledger import RentalEnd, RentalEndCause
from managers.rental.proof.steps import advance_proofs
from ringrift_core.config.rental_section import RentalSettings
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, build_proof, build_rental


def poll(proof, *rentals, work="selfplay", **fields):
    ledger = build_ledger(*rentals, proofs={"vast": proof}, **fields)
    return advance_proofs(ledger, ClusterView(work=work), RentalSettings(), NOW).proofs["vast"]


@pytest.mark.parametrize(
    ("others", "details"),
    [
        ([], ["1 machine joined"]),
        ([build_rental("bb")], ["2 machines joined"]),
        ([build_rental("bb", "starting")], []),
        ([build_rental("bb", "starting"), build_rental("cc", "ending")], ["1 machine joined"]),
        ([build_rental("bb", "starting"), build_rental("cc", "ending", heard_at=NOW)], []),
        ([build_rental("bb", "starting"), build_rental("cc", "ending", since=NOW - 30)], []),
    ],
)
def test_joining_waits_for_the_first_machines_but_not_for_a_replacement(others, details):
    proof = poll(build_proof(), build_rental(gpus=1), *others)
    assert [result.detail for result in proof.results] == details


@pytest.mark.parametrize(
    ("passed_steps", "rentals"),
    [
        (0, [build_rental(phase="draining")]),
        (0, [build_rental(), build_rental("bb", "starting")]),
        (1, [build_rental(phase="starting")]),
        (1, [build_rental(), build_rental("bb", "starting", gpus=1)]),
    ],
)
def test_no_step_finishes_before_its_machines_have_joined(passed_steps, rentals):
    proof = build_proof(passed_steps, first_joined_at=NOW)
    assert poll(proof, *rentals).results == proof.results


@pytest.mark.parametrize(
    ("passed_steps", "work", "machine", "waited_s"),
    [(2, "selfplay", None, 35), (2, "", None, 35), (4, "", "rr-0123abcd-aa", 35), (5, "selfplay", None, 5)],
)
def test_the_time_of_a_step_runs_only_while_it_is_pending(passed_steps, work, machine, waited_s):
    proof = build_proof(
        passed_steps, first_joined_at=NOW - 100, polled_at=NOW - 30, waited_s=5, shutdown_machine=machine
    )
    assert poll(proof, build_rental(phase="draining"), work=work).waited_s == waited_s


def test_a_step_that_times_out_names_the_last_failed_call():
    proof = poll(build_proof(1, waited_s=3600, call_error="no route"), build_rental(gpus=1))
    assert proof.failure.detail.endswith(": no route")


@pytest.mark.parametrize(
    "end", [{"exhausted_budget": 10}, {"end": RentalEnd(cause=RentalEndCause.NO_GAINS, reason="", at=NOW)}]
)
def test_no_machine_is_left_to_shut_itself_down_after_renting_has_ended(end):
    rental = build_rental(phase="draining")
    assert poll(build_proof(4, shutdown_machine=rental.name), rental, **end).shutdown_machine is None
