"""The milestones of a rental become events, and its end one notification."""

from types import SimpleNamespace

import pytest

from managers.events.catalog import BudgetThresholdReached, RentalEnded, RentalStarted
from managers.rental.ledger import BudgetAllowance, GameUsage, Ledger, RentalEndCause
from managers.state.cluster_state import ClusterState
from p2p.rental.rental_announcer import RentalAnnouncer
from ringrift_core.config.rental_section import RentalPlan
from ringrift_core.units import DAY_S
from tests.support.builders.settings import build_settings
from tests.support.builders.statuses import NOW, status
from tests.support.system.threadless_loop import threadless
from tests.unit.cli.rental.test_foreground_rental import MACHINE

PLAN = RentalPlan(budget_dollars=110)
ALLOWANCE = BudgetAllowance(dollars=10, at=1, spent_before=100, request_id=None, chosen_plan=PLAN)
FUNDED = Ledger(cluster="0" * 8, node="a", plan=PLAN, allowance=ALLOWANCE, past_dollars=100)
USED = FUNDED.model_copy(update={"game_usage": (GameUsage(start=NOW - 60, end=NOW, dollars={}),)})
ENDED = USED.with_end(RentalEndCause.NO_GAINS, "no gains", NOW)


class Observer:
    def __init__(self, now=NOW, url="https://hooks.invalid/1"):
        node = SimpleNamespace(clock=lambda: now, state=ClusterState(), settings=build_settings(notify={"url": url}))
        self.announcer = RentalAnnouncer(node, SimpleNamespace(status=status()), self, lambda: self.ledger)

    def publish_and_retain(self, kind, payload):
        self.events[kind] = payload

    async def see(self, ledger):
        self.ledger = ledger
        self.events = {}
        await self.announcer.update()
        return self.events


@threadless
async def test_the_start_and_each_threshold_of_the_latest_budget_are_published_once():
    observer = Observer()
    assert await observer.see(FUNDED) == await observer.see(USED) == {}
    assert await observer.see(FUNDED.with_rentals(MACHINE)) == {RentalStarted: {"node_id": "a"}}
    for dollars, share in ((4, None), (5, 0.5), (7, None), (9, 0.8)):
        events = await observer.see(USED.with_rentals(MACHINE.model_copy(update={"dollars": dollars})))
        assert events == ({BudgetThresholdReached: {"share": share}} if share else {})


@threadless
async def test_the_end_is_published_at_once_and_notified_when_the_machines_are_gone():
    observer = Observer()
    await observer.see(USED)
    assert (await observer.see(ENDED.with_rentals(MACHINE)))[RentalEnded]["cause"] == "no_gains"
    assert observer.announcer.notifications == ()
    assert await observer.see(ENDED) == {}
    (notification,) = observer.announcer.notifications
    assert notification.text.startswith("The rental has ended.")
    await observer.see(ENDED)
    assert observer.announcer.notifications[0] is notification
    await observer.see(USED)
    assert observer.announcer.notifications == ()


@pytest.mark.parametrize(
    ("options", "is_closed", "events"),
    [({"now": NOW + 2 * DAY_S}, False, []), ({"url": None}, False, [RentalEnded]), ({}, True, [RentalEnded])],
)
@threadless
async def test_an_end_is_not_notified_if_it_is_old_has_no_receiver_or_was_requested(options, is_closed, events):
    observer = Observer(**options)
    await observer.see(USED)
    assert list(await observer.see(ENDED.model_copy(update={"is_closed": is_closed}))) == events
    assert observer.announcer.notifications == ()
