"""`ringrift rent` begins a rental, reports on it, and leaves no machine behind after Ctrl-C."""

import signal
from types import SimpleNamespace

import pytest

from managers.rental.cost_report import BudgetChangeRequest, CostReport, build_stored_cost_report
from managers.rental.ledger import Ledger, Rental, RentalEndCause, RentalPhase
from managers.rental.limits import shutdown_reserve_s
from managers.rental.plan_edits import end_own_machines
from p2p.cli.rental.foreground_rental import DESTROY_NOW_S, REPORT_S, accompany_rental, accompany_trial
from p2p.node.display import NullDisplay
from p2p.node.shutdown_signals import ShutdownState
from ringrift_core.errors import StorageError
from tests.support.builders.settings import build_settings
from tests.support.nodes.scripted_parts import RecordingDisplay, call_later
from tests.support.system.threadless_loop import loop_time, threadless

SETTINGS = build_settings(rental={"drain_minutes": 2, "lag_seconds": 30})
MACHINE = Rental(name="rr-1", provider="fake", offered=1, phase=RentalPhase.JOINED, since=1, planned_at=1)
TRIAL = BudgetChangeRequest(allow_dollars=2, request_id="trial", trial=True)


class FakeRenting:
    """A rental of one machine, which has cost 3 dollars after earlier ones cost 4."""

    has_provider_key = True
    other_renting_node = None
    renter = "running"
    is_provider_down = False
    is_disk_full = False
    is_trial = False

    def __init__(self):
        self.ledger = Ledger(cluster="0" * 8, node="a").with_rentals(MACHINE)
        self.budgets = []
        self.destroyed_at = None
        self.stop = ShutdownState()
        self.display = RecordingDisplay()
        self.node = SimpleNamespace(renting=self, local=SimpleNamespace(settings=SETTINGS))

    def cost_report(self):
        machines = build_stored_cost_report(self.ledger).machines
        fields = {"machines": machines, "allowance": SimpleNamespace(spent_before=4.0)}
        waits = "no offer" if self.is_trial else ""
        report = CostReport(dollars=7, unspent_dollars=2, end=self.ledger.end, is_trial=self.is_trial, waits=waits)
        return report.model_copy(update=fields)

    async def apply_start_budget(self, dollars):
        self._require_disk()
        self.budgets.append(dollars)

    async def change_ledger(self, change):
        if change is not end_own_machines:
            self._require_disk()
            self.ledger = change(self.ledger, 1.0)
        elif self.is_provider_down:
            raise StorageError("no response")
        else:
            self.destroyed_at = loop_time()
            unlisted = MACHINE.model_copy(update={"phase": RentalPhase.ENDING, "absent_at": 1.0})
            self.ledger = self.ledger.with_rentals(unlisted)

    async def set_budget(self, request):
        self.is_trial = request.trial

    def _require_disk(self):
        if self.is_disk_full:
            raise StorageError("disk full")

    def end(self):
        self.ledger = self.ledger.with_end(RentalEndCause.NO_GAINS, "no gains", 1.0)

    def release_machine(self):
        self.ledger = self.ledger.with_rentals_closed(MACHINE)

    def signal_at(self, number, *times_s):
        for at_s in times_s:
            call_later(at_s, self.stop.handle_signal, number, NullDisplay())

    async def accompany(self, dollars=None):
        await accompany_rental(self.node, self.stop, self.display, dollars=dollars)
        return [message for message in self.display.messages if not message.startswith("machine ")]


@pytest.fixture
def renting():
    return FakeRenting()


@threadless
async def test_a_node_without_a_provider_key_only_waits_for_its_signal(renting):
    renting.has_provider_key = False
    renting.signal_at(signal.SIGINT, 7)
    assert await renting.accompany(5) == []
    assert (loop_time(), renting.budgets, renting.ledger.is_closed) == (7, [], False)


@threadless
async def test_the_budget_is_retried_with_one_warning_and_sigterm_keeps_the_rental(renting):
    renting.is_disk_full = True
    call_later(2.5 * REPORT_S, setattr, renting, "is_disk_full", False)
    renting.signal_at(signal.SIGTERM, 5 * REPORT_S)
    assert await renting.accompany(5) == ["warning: --budget is not applied yet: disk full"]
    assert (renting.budgets, renting.ledger.is_closed, renting.destroyed_at) == ([5], False, None)


@threadless
async def test_the_rental_of_another_node_is_neither_funded_nor_ended(renting):
    renting.other_renting_node = "b"
    renting.signal_at(signal.SIGINT, 1)
    at_start, at_end = await renting.accompany(5)
    assert "not applied, because b is renting" in at_start
    assert "b keeps renting" in at_end
    assert (renting.budgets, renting.ledger.is_closed) == ([], False)


@threadless
async def test_a_rental_that_ends_by_itself_is_reported_once_with_its_own_cost(renting):
    call_later(1, renting.end)
    call_later(2.5 * REPORT_S, renting.release_machine)
    renting.signal_at(signal.SIGTERM, 6 * REPORT_S)
    releasing, ended, advice = await renting.accompany()
    assert releasing == "releasing the rented machines: no gains"
    assert "3.00 dollars were spent and 2.00 are unspent" in ended
    assert "the node keeps running" in advice
    assert {"machine rr-1 has joined", "machine rr-1 is gone"} <= set(renting.display.messages)


@pytest.mark.parametrize(("number", "renter"), [(signal.SIGINT, "running"), (signal.SIGHUP, None)])
@threadless
async def test_leaving_the_terminal_closes_the_rental_and_lets_the_machines_drain(renting, number, renter):
    renting.renter = renter
    renting.signal_at(number, 1)
    call_later(9.5, renting.release_machine)
    draining, ended = await renting.accompany()
    assert "up to 2 minutes" in draining
    assert "interrupted; no machines are left" in ended
    assert (loop_time(), renting.ledger.is_closed, renting.destroyed_at) == (10, True, None)


@pytest.mark.parametrize(("renter", "is_closed"), [("running", True), (None, False)])
@threadless
async def test_without_machines_only_a_running_renter_is_closed(renting, renter, is_closed):
    renting.renter = renter
    renting.is_trial = True
    renting.release_machine()
    renting.signal_at(signal.SIGINT, 1)
    assert "no machine is rented yet: no offer" in await renting.accompany()
    assert renting.ledger.is_closed == is_closed


@threadless
async def test_machines_that_do_not_drain_in_time_are_destroyed(renting):
    renting.signal_at(signal.SIGINT, 1)
    messages = await renting.accompany()
    assert renting.destroyed_at == 151 + shutdown_reserve_s(SETTINGS.rental, 1)
    assert messages[-1].startswith("destroying the rented machines")


@pytest.mark.parametrize(("renter", "destroyed_at"), [("running", 3), (None, None)])
@threadless
async def test_a_second_signal_makes_a_renter_destroy_the_machines_even_on_a_full_disk(renting, renter, destroyed_at):
    renting.renter = renter
    renting.is_disk_full = True
    renting.signal_at(signal.SIGINT, 1, 2.5)
    assert "warning: could not record the end of the rental: disk full" in await renting.accompany()
    assert renting.destroyed_at == destroyed_at
    assert loop_time() < DESTROY_NOW_S


@threadless
async def test_destroying_is_retried_for_a_limited_time(renting):
    renting.is_provider_down = True
    renting.signal_at(signal.SIGINT, 1, 2.5)
    await renting.accompany()
    assert loop_time() == 3 + DESTROY_NOW_S


@threadless
async def test_a_trial_shows_its_progress_and_returns_when_it_is_over(renting):
    renting.release_machine()
    call_later(1.5 * REPORT_S, renting.end)
    await accompany_trial(renting.node, renting.stop, renting.display, request=TRIAL)
    assert renting.display.messages[0] == "no machine is rented yet: no offer"
    assert (loop_time(), renting.ledger.is_closed) == (2 * REPORT_S, True)


@threadless
async def test_sigterm_ends_a_trial(renting):
    renting.signal_at(signal.SIGTERM, 1, 2.5)
    await accompany_trial(renting.node, renting.stop, renting.display, request=TRIAL)
    assert (renting.ledger.is_closed, renting.destroyed_at) == (True, 3)
