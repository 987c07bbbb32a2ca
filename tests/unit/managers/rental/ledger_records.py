"""Ledgers at a single moment, for tests of one rule. ledger_harness.py builds them step by step."""

from managers.rental.ledger import Ledger, Rental, RentalPhase
from managers.rental.proof.records import ProofStep, ProviderProof, passed
from managers.rental.provider import MachineOffer
from tests.support.builders.cluster_state import START
from tests.unit.managers.rental.ledger_harness import PLAN

NOW = START


def build_rental(token="aa", phase="joined", **fields):
    """A machine for half a dollar an hour, whose phase has just begun."""
    defaults = {"name": f"rr-0123abcd-{token}", "provider": "vast", "machine_id": token, "offered": 0.5}
    times = {"since": NOW, "planned_at": NOW}
    return Rental(phase=RentalPhase(phase), **defaults | times | fields)


def build_ledger(*rentals, **fields):
    """The ledger of node a, with a budget of ten dollars for four machines."""
    defaults = {"cluster": "0123abcd", "node": "a", "plan": PLAN, "charged_at": NOW}
    return Ledger(**defaults | fields).with_rentals(*rentals)


def build_offer(host="h1", price=0.5, provider="vast", **fields):
    return MachineOffer(provider, host, "RTX 4090", 1, 16, spot=False, dollars_per_hour=price, host=host, **fields)


def build_proof(passed_steps=0, **fields):
    results = tuple(passed(step, "ok") for step in ProofStep)
    return ProviderProof(results=results[:passed_steps], **fields)


def plan_with(**changes):
    return PLAN.model_copy(update=changes)


def list_phases(ledger):
    return [rental.phase for rental in ledger.rentals.values()]
