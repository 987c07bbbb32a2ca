"""Refused offers are avoided for a while."""

from managers.rental.provider import OfferRefusedError
from p2p.rental.providers.refusals import AVOID_S, RefusalTracker
from tests.unit.managers.rental.ledger_records import build_offer


def test_each_host_is_avoided_for_its_own_time_even_after_another_order_succeeds():
    tracker = RefusalTracker()
    offers = [build_offer("first"), build_offer("second")]
    for now, offer in enumerate(offers):
        tracker.record_refusal(offer, OfferRefusedError("no"), now)
    tracker.record_acceptance()
    assert tracker.latest_error == ""
    assert [tracker.is_avoided(offer, AVOID_S - 1) for offer in offers] == [True, True]
    assert [tracker.is_avoided(offer, AVOID_S) for offer in offers] == [False, True]
