"""Migrates the JSON of a rental ledger from an earlier version (docs/formats/versions.md). Pure."""

from typing import Any

EARLIER_FORMS = frozenset(f"ringrift.rental/{version}" for version in (1, 2, 3, 4))
DROPPED_FIELDS = frozenset({"form", "elo", "elo_before"})
LIFETIME_S = 1920.0  # before version 4, a machine shut down after half an hour without contact, within two minutes
ALIVE_PHASES = frozenset({"starting", "joined", "draining"})


def migrate_ledger(ledger: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of a ledger in the present version. A rental that was left running is ended."""
    if ledger.get("form") not in EARLIER_FORMS:
        return ledger
    migrated = {name: value for name, value in ledger.items() if name not in DROPPED_FIELDS}
    if rentals := ledger.get("rentals"):
        updated_at = max(ledger.get("charged_at", 0.0), *(rental["planned_at"] for rental in rentals.values()))
        migrated["rentals"] = {name: _end_rental(rental, updated_at) for name, rental in rentals.items()}
        migrated["end_all_at"] = ledger.get("end_all_at") or updated_at
    return migrated


def _end_rental(rental: dict[str, Any], at: float) -> dict[str, Any]:
    ended = {**rental, "deadline": rental.get("deadline") or at + LIFETIME_S}
    if rental["phase"] in ALIVE_PHASES:
        ended |= {"phase": "ending", "since": at, "why": "it runs another release of RingRift", "absent_at": 0.0}
    return ended
