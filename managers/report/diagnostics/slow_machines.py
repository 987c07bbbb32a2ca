"""Decides from its row in a status whether a machine is slow, and names the main cause."""

from managers.report.status_lists import SlowdownCause
from managers.report.status_records import NodeRow

SLOW_SHARE = 0.8  # a machine is slow below this share of its expected rate; above it the difference may be chance
SLOWING = frozenset({"heat", "quota", "twin", "network"})  # causes with which a machine still gets jobs


def main_slowdown_cause(row: NodeRow) -> SlowdownCause | None:
    """Return what holds back a machine that takes jobs, or None if it plays about what it should."""
    if not row.alive or row.unfit or row.draining:
        return None
    if row.expected_per_h is not None and (row.games_per_h or 0.0) >= SLOW_SHARE * row.expected_per_h:
        return None
    return next((cause for cause in row.causes if cause.kind in SLOWING), None)
