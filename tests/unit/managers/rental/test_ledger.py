"""The totals of a ledger, and what survives the end of renting."""

from managers.rental.ledger import RentalEndCause
from managers.rental.plan_edits import close_rental
from managers.rental.proof.records import ProofStep, failed
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, build_proof, build_rental


def test_a_machine_that_is_gone_stays_in_the_totals():
    gone = build_rental(kind="small", games=7, dollars=3, traffic_dollars=1)
    ledger = build_ledger(gone, build_rental("bb", traffic_dollars=2, planned_at=NOW + 5)).with_rentals_closed(gone)
    assert (ledger.stats_by_type["small"].games, ledger.traffic_dollars, ledger.updated_at) == (7, 3, NOW + 5)


def test_a_working_machine_is_charged_although_a_list_lacks_it():
    assert build_rental(absent_at=NOW).hourly_cost(NOW) == 0.5


def test_resuming_repeats_the_proofs_that_failed_or_were_cut_short():
    proofs = {
        "passed": build_proof(5),
        "pending": build_proof(2),
        "failed": build_proof().with_result(failed(ProofStep.JOIN, "")),
    }
    ledger = build_ledger(proofs=proofs)
    assert ledger.with_renting_resumed().proofs.keys() == {"passed", "pending"}
    assert close_rental(ledger, NOW).with_renting_resumed().proofs.keys() == {"passed"}


def test_leaving_the_command_does_not_replace_the_reason_for_the_end():
    assert close_rental(build_ledger().with_end(RentalEndCause.NO_GAINS, "", 1), NOW).end.cause == "no_gains"
    assert close_rental(build_ledger(exhausted_budget=10), NOW).end is None
    assert close_rental(build_ledger(end_all_at=1), NOW).end is None
