"""Which machines get a report before they are destroyed, and what it keeps of their output."""

import pytest

from managers.rental.cluster_view import ClusterView, RentedNodeActivity
from managers.rental.ledger import RentalEnd, RentalEndCause
from managers.rental.proof import failure_reports
from managers.rental.proof.failure_reports import choose_machines_to_report, record_failure_report
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, build_rental


def ended(cause):
    return {"end": RentalEnd(cause=RentalEndCause(cause), reason="", at=NOW)}


@pytest.mark.parametrize(
    ("fields", "reported"),
    [
        ({}, ["unknown", "silent", "idle"]),
        (ended("interrupted"), []),
        (ended("proof_failed"), ["unknown", "silent", "idle", "worker"]),
        (ended("trial_finished"), []),
        ({"end_all_at": NOW}, []),
        ({"exhausted_budget": 10}, []),
    ],
)
def test_machines_that_did_not_work_are_reported_unless_their_end_is_urgent(fields, reported):
    games = {"unknown": 0, "silent": 5, "idle": 0, "worker": 5}
    ending = [build_rental("again", "ending", called_at=NOW)]
    ending += [build_rental(name, "ending", games=count) for name, count in games.items()]
    nodes = {f"guest.{name}": RentedNodeActivity(is_heard=name != "silent") for name in ("silent", "idle", "worker")}
    chosen = choose_machines_to_report(build_ledger(**fields), ending, ClusterView(nodes))
    assert [rental.machine_id for rental in chosen] == reported


def test_a_report_has_the_last_step_and_the_end_of_the_output_without_secrets():
    secrets = ["rr1." + "t" * 40, "k" * 30, "a" * 64, "hunter2"]
    lines = ["rental step: fetched the package", "rental step: installed the package", *["noise"] * 100]
    lines += [f"token {secrets[0]}", f"RENTAL_KEY={secrets[1]}", f"http://me:hunter2@owner/package/{secrets[2]}"]
    lines += ["\x1b[2J" + "long " * 500 + "cause"]
    (report,) = record_failure_report(build_ledger(), build_rental(), "\n".join(lines)).failure_reports
    assert report.last_step == "installed the package"
    assert len(report.output) == failure_reports.KEPT_LINES
    assert report.output[-1].endswith("cause")
    assert [secret for secret in [*secrets, "\x1b"] if secret in "".join(report.output)] == []


def test_only_the_latest_reports_are_kept():
    ledger = build_ledger()
    for number in range(10):
        ledger = record_failure_report(ledger, build_rental(str(number)), "")
    assert [report.machine[-1] for report in ledger.failure_reports] == list("456789")
