"""What `rent --trial` shows while it runs, and its report."""

import pytest

from managers.rental.cost_report import build_cost_report
from managers.rental.ledger import RentalEnd, RentalEndCause
from managers.rental.plan_edits import grant_allowance
from managers.rental.proof.failure_reports import record_failure_report
from managers.rental.proof.records import ProofStep, failed
from p2p.rental.proof.trial_report import ProofProgress, format_trial_report, has_trial_passed, is_trial_over
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, build_proof, build_rental

FINISHED = RentalEnd(cause=RentalEndCause.TRIAL_FINISHED, reason="the trial has passed", at=NOW)


def report_costs(*rentals, waits="no offers", **fields):
    return build_cost_report(build_ledger(*rentals, **fields), waits, (), NOW, nothing_left=False)


@pytest.mark.parametrize(
    ("costs", "lines"),
    [
        (report_costs(is_trial=True), ["no machine is rented yet: no offers"]),
        (report_costs(is_trial=True, waits=""), []),
        (report_costs(is_trial=True, end=FINISHED), []),
        (report_costs(build_rental()), ["machine rr-0123abcd-aa has joined", "not renting more machines: no offers"]),
        (report_costs(proofs={"vast": build_proof(1)}, waits=""), ["proof at vast: join passed: ok"]),
    ],
)
def test_each_result_and_each_reason_to_wait_is_shown_once(costs, lines):
    shown = []
    progress = ProofProgress(shown.append)
    progress.show_changes(costs)
    progress.show_changes(costs)
    assert shown == lines


@pytest.mark.parametrize(
    ("costs", "is_over", "has_passed"),
    [
        (report_costs(), False, False),
        (report_costs(build_rental(), end=FINISHED), False, True),
        (report_costs(end=FINISHED), True, True),
        (report_costs(end=RentalEnd(cause=RentalEndCause.PROOF_FAILED, reason="no GPU", at=NOW)), True, False),
        (report_costs(exhausted_budget=10), True, False),
        (report_costs(end_all_at=NOW), True, False),
    ],
)
def test_a_trial_is_over_when_renting_has_ended_and_its_machines_are_gone(costs, is_over, has_passed):
    assert (is_trial_over(costs), has_trial_passed(costs)) == (is_over, has_passed)


def test_the_report_has_the_cost_of_the_trial_and_every_step_but_no_secret():
    allowance = grant_allowance(build_ledger(past_dollars=3), 5, ["vast"], NOW).allowance
    proof = build_proof(1).with_machine_result("m1", failed(ProofStep.GPU, "saw hunter2hunter2"))
    costs = report_costs(past_dollars=3.25, allowance=allowance, proofs={"vast": proof})
    report = format_trial_report(costs, ["hunter2hunter2"])
    assert "cost: 0.25 dollars" in report
    assert "steps at vast:\n  join passed: ok\n  gpu did not finish\n" in report
    assert "m1: gpu failed" in report
    assert "hunter2" not in report


def test_each_phase_of_a_machine_is_shown_and_its_failure_once():
    shown = []
    progress = ProofProgress(shown.append)
    ending = build_rental(phase="ending", why="it timed out", host="h7", status_message="running")
    output = "rental step: fetched the package\nno space left"
    reports = record_failure_report(build_ledger(), ending, output).failure_reports
    progress.show_changes(report_costs(build_rental(phase="starting", kind="4 cores")))
    progress.show_changes(report_costs(ending, failure_reports=reports))
    progress.show_changes(report_costs(failure_reports=reports))
    assert shown == [
        "machine rr-0123abcd-aa is starting at vast (4 cores; 0.50 dollars per hour); installing RingRift takes some "
        "minutes",
        "not renting more machines: no offers",
        "machine rr-0123abcd-aa is being destroyed: it timed out",
        "machine rr-0123abcd-aa on host h7 at vast failed: it timed out",
        "  provider's message: running",
        "  last step: fetched the package",
        "  | rental step: fetched the package",
        "  | no space left",
        "machine rr-0123abcd-aa is gone",
    ]
