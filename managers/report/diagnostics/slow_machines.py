"""Decides from its row in a status whether a machine is slow, and names the main cause."""

from managers.report.status_lists import SlowdownCause
from managers.report.status_records import NodeRow

SLOW_SHARE = 0.8  # a machine is slow below this share of its expected rate; above it the difference may be chance
# The causes that slow a machine down but do not stop it from getting jobs.
SLOWING = frozenset({"heat", "quota", "twin", "network"})


def main_slowdown_cause(row: NodeRow) -> SlowdownCause | None:
    """Return the main reason why a machine that takes jobs is slow, or None if it is not slow or none is known."""
    if not row.alive or row.unfit or row.draining:
        return None
    if row.expected_per_h is not None and (row.games_per_h or 0.0) >= SLOW_SHARE * row.expected_per_h:
        return None
    return next((cause for cause in row.causes if cause.kind in SLOWING), None)
