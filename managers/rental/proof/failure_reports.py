"""Keeps the evidence of machines that failed, since their provider deletes it with them. Pure.

The scripts on a machine print a line that begins with STEP_PREFIX for each step of its start.
"""

from collections.abc import Sequence

from managers.rental.cluster_view import ClusterView
from managers.rental.deadlines import EXPIRED
from managers.rental.ledger import FailureReport, Ledger, Rental, RentalEndCause
from managers.rental.typed_replace import replace
from managers.runtime.redaction import redact_lines
from managers.state.printable_line import elide_middle

STEP_PREFIX = "rental step: "
READ_LINES = 1000  # enough to contain the latest step, even after a long error
KEPT_LINES = 30
REPORTS_MAX = 6  # the ledger keeps the latest ones; a proof ends after four failed starts
REPORTS_PER_POLL = 4  # further machines are destroyed without a report, since reading each output takes seconds


def choose_machines_to_report(ledger: Ledger, ending: Sequence[Rental], cluster: ClusterView) -> list[Rental]:
    """Choose the `ending` machines whose output is read before they are destroyed: those that did not work."""
    cause = None if ledger.end is None else ledger.end.cause
    if ledger.end_all_at or ledger.is_exhausted or cause not in {None, RentalEndCause.PROOF_FAILED}:
        return []  # a machine that is still starting when renting ends has not failed

    def has_failed(rental: Rental) -> bool:
        node = cluster.nodes.get(rental.node_name)
        return node is None or not node.is_heard or not rental.games or cause is RentalEndCause.PROOF_FAILED

    failed = [rental for rental in ending if not rental.called_at and rental.why != EXPIRED and has_failed(rental)]
    return failed[:REPORTS_PER_POLL]


def record_failure_report(ledger: Ledger, rental: Rental, output: str, error: str = "") -> Ledger:
    """Add the report of a machine, without secrets. `error` says why its `output` could not be read."""
    lines = [elide_middle(line) for line in redact_lines(output.expandtabs(1).splitlines(), ()) if line.strip()]
    steps = [line.partition(STEP_PREFIX)[2] for line in lines if STEP_PREFIX in line]
    report = FailureReport(
        machine=rental.name,
        provider=rental.provider,
        host=rental.host,
        reason=rental.why,
        provider_message=rental.status_message,
        last_step=steps[-1] if steps else "",
        output=tuple(lines[-KEPT_LINES:]),
        output_error=error,
        tunnel_error="" if rental.tunnel is None else rental.tunnel.error,
    )
    return replace(ledger, failure_reports=(*ledger.failure_reports, report)[-REPORTS_MAX:])
