"""When a rented machine ends itself, and when it does not."""

import asyncio
from contextlib import suppress
from types import SimpleNamespace

import pytest

from managers.rental.deadlines import MachineDeadline
from managers.state.records.members import RENTER
from p2p.rental import orphan_shutdown, own_machine
from p2p.rental.own_machine import Deadline
from p2p.transport.client.signed_calls import CallError, CallRefusedError
from tests.support.system.threadless_loop import loop_time, threadless

ORDER = {"RENTAL_LOST_MINUTES": "30", "RENTAL_FIRST_SECONDS": "600"}


class Clocks:
    """The machine's clocks, which follow the event loop. Its time of day is wrong, and can be set."""

    offset_s = 5000.0
    monotonic = staticmethod(loop_time)

    def time(self):
        return loop_time() + self.offset_s


@pytest.fixture
def clocks(monkeypatch):
    clocks = Clocks()
    for module in (own_machine, orphan_shutdown):
        monkeypatch.setattr(module, "time", clocks)
    return clocks


class Machine:
    """A rented machine whose renter responds with `response`."""

    def __init__(self, folder):
        self.response = MachineDeadline(remaining_s=1800)
        self.lease = SimpleNamespace(node="owner", until=1.0)
        self.errors = []
        self.done = []
        state = SimpleNamespace(roles={RENTER: self.lease}, now=0.0)
        self._node = SimpleNamespace(state=state, folder=SimpleNamespace(root=folder))

    async def request(self, node, *_, **__):
        assert node == "owner"
        if isinstance(self.response, Exception):
            raise self.response
        return self.response.model_dump_json().encode()

    async def hand_over(self, _at_once):
        self.done.append("files")

    def end(self, _environment):
        self.done.append("end")
        return self.errors.pop(0) if self.errors else ""

    async def live(self, minutes):
        """Start the node again, and return what it has done after this time."""
        (service,) = orphan_shutdown.orphan_watchdog_services(ORDER, self._node, self, self.hand_over)
        with suppress(TimeoutError):
            async with asyncio.timeout(60 * minutes):
                await service.run(lambda: None)
        return self.done[:2]


@pytest.fixture
def machine(tmp_path, monkeypatch, clocks):
    machine = Machine(tmp_path)
    monkeypatch.setattr(orphan_shutdown, "self_destruct", machine.end)
    return machine


@pytest.mark.parametrize(
    "response",
    [
        CallError("owner", "no response"),
        CallRefusedError("owner", 409, "not_renter", "this node is not renting", {}),
        MachineDeadline.model_construct(remaining_s=-1.0),
    ],
)
@threadless
async def test_only_a_renewal_postpones_the_deadline_and_a_restart_does_not(machine, response):
    assert await machine.live(40) == []
    machine.response = response
    assert await machine.live(28) == []
    assert await machine.live(1) == ["files", "end"]


@threadless
async def test_a_machine_that_is_never_renewed_ends_at_its_first_deadline_and_retries_a_failure(machine):
    machine.response = CallError("owner", "no response")
    machine.errors = ["DELETE: status 500"]
    assert await machine.live(9) == []
    await machine.live(1)
    assert machine.done[:4] == ["files", "end", "files", "end"]


@pytest.mark.parametrize("missing", ORDER)
def test_other_machines_never_shut_down(missing):
    environment = {name: value for name, value in ORDER.items() if name != missing}
    assert orphan_shutdown.orphan_watchdog_services(environment, None, None, None) == ()


@threadless
async def test_a_deadline_outlasts_a_change_of_the_clock_and_a_damaged_file(tmp_path, clocks):
    deadline = Deadline(tmp_path / "deadline", 100)
    assert deadline.remaining_s() == 100
    clocks.offset_s += 3600
    await asyncio.sleep(10)
    assert deadline.remaining_s() == 90
    Deadline(tmp_path / "deadline", 100).store(500)
    assert deadline.remaining_s() == 500
    (tmp_path / "deadline").write_text("")
    assert deadline.remaining_s() == 500


def test_a_deadline_that_cannot_be_stored_still_passes(tmp_path):
    assert Deadline(tmp_path / "missing" / "deadline", 0).remaining_s() <= 0
