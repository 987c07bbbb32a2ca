"""When a rented machine ends itself, and when it does not."""

import asyncio
from types import SimpleNamespace

import pytest

from managers.cluster.contacts import GossipObservation
from p2p.rental.orphan_shutdown import POLL_S, OrphanWatchdog, orphan_watchdog_services
from tests.support.builders.cluster_state import StateBuilder
from tests.support.system.threadless_loop import threadless

VAST = {"CONTAINER_ID": "7", "CONTAINER_API_KEY": "key", "RENTAL_LOST_MINUTES": "30"}
OWNERS, RENTED = "gpu-1", "guest.0123abcd"


class Machine:
    """A rented machine in the time of the test."""

    def __init__(self, *faults: str):
        self.now = 1000.0
        self.heard: set[str] = set()
        self.write_problem = "no voter has responded"
        self.faults = [*faults]
        self.done: list[str] = []
        cluster = StateBuilder()
        cluster.join(OWNERS)
        cluster.join(RENTED)
        node = SimpleNamespace(state=cluster.state, membership=SimpleNamespace(gossip=self), consensus=self)
        self.guard = OrphanWatchdog(VAST, node, self.hand_over, lambda: self.now, self.end)

    def member_observations(self):
        return {node: GossipObservation(1, is_alive=node in self.heard) for node in (OWNERS, RENTED)}

    async def hand_over(self, _: asyncio.Event) -> None:
        self.done.append("files")

    def end(self, environment) -> str:
        assert environment is VAST
        self.done.append("end")
        return self.faults.pop(0) if self.faults else ""

    def live(self, minutes: float, *heard: str) -> list[str]:
        """What it has done after so many minutes in which it hears these nodes."""
        self.heard = {*heard}
        for _ in range(int(60 * minutes / POLL_S)):
            self.now += POLL_S
            asyncio.run(self.guard.shut_down_if_orphaned())
        return self.done


def test_a_machine_that_hears_nobody_for_thirty_minutes_gives_its_files_away_and_ends():
    machine = Machine()
    assert machine.live(60, OWNERS) == []
    assert machine.live(29.5) == []
    assert machine.live(0.5) == ["files", "end"]


def test_without_gossip_a_voter_that_answers_is_a_sign_of_the_cluster():
    machine = Machine()
    machine.write_problem = ""
    assert machine.live(60) == []


def test_other_rented_machines_are_no_sign_of_the_cluster():
    assert Machine().live(30.5, RENTED) == ["files", "end"]


def test_one_sign_of_the_cluster_is_enough():
    machine = Machine()
    machine.live(29)
    machine.live(0.5, OWNERS)
    assert machine.live(29) == []


def test_time_in_which_the_machine_stood_still_does_not_count():
    machine = Machine()
    machine.live(1)
    machine.now += 36_000
    assert machine.live(28) == []


def test_an_end_that_fails_is_tried_again():
    machine = Machine("DELETE: status 500")
    assert machine.live(31)[:4] == ["files", "end", "files", "end"]


@pytest.mark.parametrize("missing", VAST)
def test_other_machines_have_no_such_guard(missing):
    def services(environment):
        return [it.name for it in orphan_watchdog_services(environment, None, Machine().hand_over)]

    assert services(VAST) == ["LOST_CLUSTER"]
    assert services({name: it for name, it in VAST.items() if name != missing}) == []


@pytest.mark.parametrize(
    ("heard", "write_problem", "actions"),
    [({OWNERS}, "no voter", []), (set(), "", []), (set(), "no voter", ["files", "end"])],
)
@threadless
async def test_the_service_ends_the_machine_only_if_it_hears_neither_gossip_nor_a_voter(
    heard, write_problem, actions, monkeypatch
):
    monkeypatch.setitem(VAST, "RENTAL_LOST_MINUTES", "1")
    machine = Machine()
    machine.heard = heard
    machine.write_problem = write_problem
    async with asyncio.TaskGroup() as tasks:
        service = tasks.create_task(machine.guard.run(lambda: None))
        await asyncio.sleep(1)
        machine.now += 60
        await asyncio.sleep(1.5 * POLL_S)
        service.cancel()
    assert machine.done == actions
