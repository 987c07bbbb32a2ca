"""Rented machines under faults, in virtual time; bugs planted in the shipped code are found.

RINGRIFT_TEST_SCALE multiplies the number of seeds; `python -m tests.sim.rental_runs` runs more on all cores.
"""

import pytest

from managers.rental import ledger_updates, machine_health
from managers.rental.billing import bills
from managers.rental.provider import OrderRefusedError, ProviderError
from p2p.rental import renter
from p2p.rental.renter import Renter
from tests.property import SCALE
from tests.sim.rental_runs import attempt, run

SEEDS = 6
REPLAYED_SEED = 1  # has a test of its own, whose runs check the same
TRIES = 60  # seeds at most until a planted bug is found
TROUBLE = 0.5  # share of calls that fail while one is looked for


def test_no_machine_is_left_and_the_bill_is_within_the_budget():
    seeds = [seed for seed in range(SEEDS * SCALE) if seed != REPLAYED_SEED]
    assert [failure for seed in seeds if (failure := attempt(seed))] == []


def test_a_seed_replays_everything():
    one, other = run(REPLAYED_SEED), run(REPLAYED_SEED)
    assert one.sim.state == other.sim.state
    assert one.sim.state.learner("hex8_2p").total_data.games > 0
    assert one.renter.ledger == other.renter.ledger


SEND, MANAGE = Renter._send_order, Renter.manage_machines


async def repeat(it: Renter, choice, order) -> str:
    """An order without an answer is sent again."""
    try:
        return await SEND(it, choice, order)
    except OrderRefusedError:
        raise
    except ProviderError:
        return await SEND(it, choice, order)


def take_for_empty(ledger, provider, why):
    """A list that cannot be read counts as one without machines."""
    now = ledger.charged_at + renter.POLL_S
    return ledger_updates.reconcile_with_listing(ledger, provider, [], now, 0.0)


async def send_first(it: Renter, choice, order) -> str:
    """The order is sent before the intent to do so is on the disk."""
    return await it._providers[choice.offer.provider].rent(choice.offer, order)


def believe(rental, account, proof_s) -> bool:
    """A machine is gone when it was told to go."""
    return rental.called_at > 0


async def drain_first(it: Renter) -> None:
    """Machines are looked at when those that drain have answered."""
    await it.drain()
    await MANAGE(it)


BUGS = {  # what is replaced, by what, and the seed from which on it is looked for, so that it is soon found
    "an order without an answer is repeated": (Renter, "_send_order", repeat, 8),
    "an unreadable list is taken for an empty one": (ledger_updates, "record_listing_error", take_for_empty, 5),
    "a deletion is believed at once": (machine_health, "is_confirmed_gone", believe, 0),
    "orders are sent before they are stored": (Renter, "_send_order", send_first, 16),
    "nothing ends while a machine drains": (Renter, "manage_machines", drain_first, 5),
    "the bill is ignored": (bills, "apply_bill", lambda ledger, *_: ledger, 0),
}


@pytest.mark.parametrize("bug", BUGS)
def test_planted_bugs_are_found(bug, monkeypatch):
    owner, name, wrong, first = BUGS[bug]
    monkeypatch.setattr(owner, name, wrong)
    assert any(attempt(seed, TROUBLE) for seed in range(first, first + TRIES))
