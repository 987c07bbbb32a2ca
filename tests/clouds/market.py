"""The account of a user with a provider, as a model in the time of a given clock: machines, faults and the bill.

    now = 0.0
    market = Market([Host("h1", dollars_per_hour=0.4, spot_dollars_per_hour=0.2)], lambda: now)
    market.script("rent", CallFault.LOST)           # the next order is carried out, and its answer is lost
    market.rent("h1", order)                        # raises MarketError(Fault.LOST)
    now += 120
    [machine] = market.machines()                   # as the provider lists it, which lags behind the truth
    market.destroy(machine.machine_id)
    assert not market.existing() and market.dollars() < 0.1     # the truth

An HTTP server before it turns states into the provider's words, and each MarketError into the answer that the provider
would give. A test that runs real nodes starts and ends them as `computing` says. Whatever depends on the provider's
own words, such as pages, headers and odd values, belongs to the servers.
"""

import random
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from itertools import count
from math import inf
from pathlib import Path

from managers.rental.provider import MachineLaunchSpec, OfferHardware
from managers.rental.traffic_costs import FREE, TrafficPrice

HOUR = 3600.0
DAY = 24 * HOUR
SEARCH_ROWS_MAX = 20_000  # Vast.ai's daily quota
MODERN = OfferHardware(
    8.9, gpu_memory_gb=24, memory_gb=64, disk_gb=500, download_mbit=500, upload_mbit=500, reliability=0.99
)


class State(StrEnum):
    """What a machine does; only a running one computes."""

    MAKING = "making"
    LOADING = "loading"
    RUNNING = "running"
    STOPPED = "stopped"  # by the user, or because it never started
    OUTBID = "outbid"  # a stopped spot machine; may come back by itself
    FAILED = "failed"  # cannot start
    LOST = "lost"  # its host does not answer


class StartBehavior(StrEnum):
    """How machines of a host start."""

    WELL = "well"
    HANGS = "hangs"  # loads for ever
    FAILS = "fails"


class CallFault(StrEnum):
    """What is wrong with one call."""

    BUSY = "busy"  # too many calls; nothing was done
    BROKEN = "broken"  # the provider fails; nothing was done
    CUT = "cut"  # the connection ends before anything was done
    LOST = "lost"  # everything was done, and the connection ends before the answer; an order may take effect later
    RETIRED = "retired"  # this way to ask has ended (410)
    TAKEN = "taken"  # somebody else has the machine now
    HALF_MADE = "half-made"  # an order is refused, and yet there is a stopped machine that costs its disk
    CLOSED = "closed"  # no money left, or a refused key
    QUOTA = "search quota"  # the day's rows of search results are used up
    GPU_LIMIT = "GPU limit"  # the account runs as many GPUs as it may
    UNKNOWN = "unknown"  # there is no such machine
    IGNORED = "ignored"  # the answer says that it was done, and it was not; raises nothing


ANYWHERE = (CallFault.BUSY, CallFault.BROKEN, CallFault.CUT)
OTHERS = {  # which random faults a call has besides
    "machines": (CallFault.RETIRED,),
    "rent": (CallFault.LOST, CallFault.TAKEN, CallFault.HALF_MADE),
    "destroy": (CallFault.LOST, CallFault.IGNORED),
}


class MarketError(Exception):
    """A call fails; `machine_id` names the machine that an order has left behind where the answer names it."""

    def __init__(self, fault: CallFault, machine_id: str = ""):
        super().__init__(f"{fault} {machine_id}".strip())
        self.fault = fault
        self.machine_id = machine_id


@dataclass(slots=True)
class Host:
    """A physical machine that has room for one rented machine; tests may change it at any time."""

    host: str
    dollars_per_hour: float = 0.4
    spot_dollars_per_hour: float | None = None  # the least bid; None: not for spot machines
    gpu: str = "RTX 4090"
    gpus: int = 1
    cores: int = 16
    start: StartBehavior = StartBehavior.WELL
    dearer: float = 1.0  # factor between the price that is offered and the one that is charged
    hardware: OfferHardware = MODERN
    traffic_price: TrafficPrice = FREE
    offered_s: float = 30 * DAY  # until its offer ends


@dataclass(frozen=True, slots=True)
class MarketTimings:
    """Delays in seconds, each drawn between two bounds, and how often what happens by itself."""

    making_s: tuple[float, float] = (2.0, 20.0)
    loading_s: tuple[float, float] = (20.0, 300.0)
    listed_s: tuple[float, float] = (0.0, 60.0)  # how far the list lags behind what is made and destroyed
    late_s: tuple[float, float] = (0.0, 200.0)  # until an order whose answer was lost takes effect
    outbid_h: float = inf  # mean time until a spot machine is outbid
    back_s: tuple[float, float] = (60.0, 7200.0)  # until an outbid machine runs again
    lost_h: float = inf  # mean time until a host is lost
    trouble: float = 0.0  # share of calls that have a random fault
    disk: float = 0.05  # share of the price that a machine costs while it does not run
    billed_s: float = 0.0  # the bill is updated at this interval; 0: at once


@dataclass(slots=True)
class RentedMachine:
    """A rented machine, as it truly is."""

    machine_id: str
    order: MachineLaunchSpec
    host: Host
    spot: bool
    dollars_per_hour: float  # while it runs; tests may change it
    made_at: float  # may lie in the future, after a lost answer
    listed_at: float
    state: State = State.MAKING
    ended_at: float = inf
    forgotten_at: float = inf  # it is listed until then
    stop_at: float = inf
    dollars: float = 0.0  # until `charged_at`
    charged_at: float = 0.0
    traffic_dollars: float = 0.0  # the part of `dollars` that is for traffic
    received_bytes: int = 0
    sent_bytes: int = 0
    to_come: list[tuple[float, State]] = field(default_factory=list)
    addresses: dict[int, str] = field(default_factory=dict)  # HOST:PORT by inner port, set by tests with real nodes
    log: Path | None = None  # what its container prints, also set by those


class Market:
    """One account. Everything that was due by the clock has happened whenever it is asked."""

    def __init__(
        self, hosts: Sequence[Host], clock: Callable[[], float], habits: MarketTimings = MarketTimings(), seed: int = 0
    ):
        self.hosts = {it.host: it for it in hosts}
        self.habits = habits
        self.every: dict[str, RentedMachine] = {}  # all machines ever, for the bill
        self.closed = False  # no order succeeds: there is no money
        self.gpus_max = inf  # that the account may run at a time
        self.search_rows = Counter[int]()  # by UTC day
        self.clock = clock
        self._bill: list[RentedMachine] = []
        self._billed_at = -inf
        self._by_host: dict[str, RentedMachine] = {}  # machines that have not been destroyed
        self._rng = random.Random(seed)
        self._numbers = count(1000)
        self._scripted: defaultdict[str, deque[CallFault | None]] = defaultdict(deque)

    # -- what the user of the account can do: every call may raise MarketError

    def offers(self) -> list[Host]:
        """Hosts that are free now."""
        self._fault("offers")
        return [it for it in self.hosts.values() if it.host not in self._by_host]

    def count_search_rows(self, rows: int) -> None:
        """Take the rows of a search from the day's quota."""
        day = int(self.clock() // DAY)
        if self.search_rows[day] >= SEARCH_ROWS_MAX:
            raise MarketError(CallFault.QUOTA)
        self.search_rows[day] += rows

    def bill(self, since: float, until: float) -> list[RentedMachine]:
        """The machines that have cost something on the days of a period, as they were at the bill's latest update."""
        self._fault("bill")
        now = self.clock()
        if now - self._billed_at >= self.habits.billed_s:
            self._catch_up()
            self._billed_at = now
            self._bill = (
                [replace(it) for it in self.every.values()] if self.habits.billed_s else list(self.every.values())
            )
        return [it for it in self._bill if it.dollars and it.ended_at >= since - since % DAY and it.made_at <= until]

    def rent(self, host: str, order: MachineLaunchSpec, *, spot: bool = False) -> RentedMachine:
        """Rent the machine of a host."""
        fault = self._fault("rent")
        if self.closed:
            raise MarketError(CallFault.CLOSED)
        if host not in self.hosts or host in self._by_host:
            raise MarketError(CallFault.TAKEN)
        if self.gpus_max < inf and self.hosts[host].gpus + self._count_gpus() > self.gpus_max:
            raise MarketError(CallFault.GPU_LIMIT)
        machine = self._make(self.hosts[host], order, spot=spot, late=fault is CallFault.LOST)
        if fault is CallFault.HALF_MADE:
            machine.state, machine.to_come = State.STOPPED, []
            raise MarketError(fault, machine.machine_id)
        if fault is CallFault.LOST:
            raise MarketError(fault)
        return machine

    def machines(self) -> list[RentedMachine]:
        """The machines as the provider lists them: new ones are missing for a while, destroyed ones still there."""
        self._fault("machines")
        now = self.clock()
        self._catch_up()
        return [it for it in self.every.values() if it.listed_at <= now < it.forgotten_at]

    def destroy(self, machine_id: str) -> None:
        """End a machine and its costs."""
        fault = self._fault("destroy")
        machine = self._existing(machine_id)
        if fault is not CallFault.IGNORED:
            machine.ended_at = self.clock()
            del self._by_host[machine.host.host]
            machine.forgotten_at = max(machine.listed_at, machine.ended_at + self._draw(self.habits.listed_s))
        if fault is CallFault.LOST:
            raise MarketError(fault)

    def destroy_many(self, machine_ids: Sequence[str]) -> None:
        """End machines with one call, which skips unknown ones and may fail halfway."""
        self._fault("destroy_many")
        for machine_id in machine_ids:
            try:
                self.destroy(machine_id)
            except MarketError as error:
                if error.fault is not CallFault.UNKNOWN:
                    raise

    def stop(self, machine_id: str) -> None:
        """Stop a machine, which still costs its disk."""
        self._fault("stop")
        machine = self._existing(machine_id)
        machine.state, machine.to_come = State.STOPPED, []

    def start(self, machine_id: str) -> None:
        """Start a stopped machine."""
        self._fault("start")
        machine = self._existing(machine_id)
        machine.state, machine.to_come = State.LOADING, self._future(machine, self.clock())

    def schedule_shutdown(self, machine_id: str, until: float) -> None:
        """Stop the machine at a time, unless this is called again before."""
        self._fault("schedule_shutdown")
        self._existing(machine_id).stop_at = until

    def read_output(self, machine_id: str, lines: int) -> list[str]:
        """The last lines that the container has printed. They are deleted with the machine."""
        self._fault("read_output")
        log = self._existing(machine_id).log
        return [] if log is None else log.read_text(errors="replace").splitlines()[-lines:]

    # -- what tests decide and may know

    def script(self, call: str, *faults: CallFault | None) -> None:
        """Set the faults of the next calls of a kind, by the name of the method; None: no fault."""
        self._scripted[call] += faults

    def transfer(self, machine_id: str, received_bytes: float = 0, sent_bytes: float = 0) -> None:
        """Bill a machine for traffic."""
        machine = self.every[machine_id]
        price = machine.host.traffic_price
        dollars = (received_bytes * price.download + sent_bytes * price.upload) / 1e9
        machine.received_bytes += round(received_bytes)
        machine.sent_bytes += round(sent_bytes)
        machine.traffic_dollars += dollars
        machine.dollars += dollars

    def transfer_unreported(self, machine_id: str, size_bytes: float) -> None:
        """Bill a machine for traffic in both directions that its counters do not show."""
        machine = self.every[machine_id]
        counters = machine.received_bytes, machine.sent_bytes
        self.transfer(machine_id, size_bytes, size_bytes)
        machine.received_bytes, machine.sent_bytes = counters

    def outbid(self, machine_id: str, back_s: float = inf) -> None:
        """Stop a spot machine now, for so long."""
        machine = self._existing(machine_id)
        machine.state = State.OUTBID
        machine.to_come = [(self.clock() + back_s, State.RUNNING)] if back_s < inf else []

    def lose(self, machine_id: str) -> None:
        """The host of a machine is lost now."""
        machine = self._existing(machine_id)
        machine.state, machine.to_come = State.LOST, []

    def existing(self) -> list[RentedMachine]:
        """All machines that truly exist, or will without another order: each costs money."""
        self._catch_up()
        return list(self._by_host.values())

    def computing(self) -> list[RentedMachine]:
        """The machines whose container runs now."""
        return [it for it in self.existing() if it.state is State.RUNNING]

    def dollars(self) -> float:
        """The bill until now."""
        self._catch_up()
        return sum(it.dollars for it in self.every.values())

    def rate(self, machine: RentedMachine) -> float:
        """Dollars per hour of a machine in its present state."""
        return machine.dollars_per_hour * (1.0 if machine.state is State.RUNNING else self.habits.disk)

    # -- how it works

    def _count_gpus(self) -> int:
        return sum(it.host.gpus for it in self.existing() if it.state is not State.STOPPED)

    def _fault(self, call: str) -> CallFault | None:
        """The fault of this call; raises those before which nothing is done."""
        scripted = self._scripted[call]
        fault = None
        if scripted:
            fault = scripted.popleft()
        elif self._rng.random() < self.habits.trouble:
            fault = self._rng.choice(ANYWHERE + OTHERS.get(call, ()))
        if fault not in (None, CallFault.LOST, CallFault.HALF_MADE, CallFault.IGNORED):
            raise MarketError(fault)
        return fault

    def _make(self, host: Host, order: MachineLaunchSpec, *, spot: bool, late: bool) -> RentedMachine:
        made_at = self.clock() + (self._draw(self.habits.late_s) if late else 0.0)
        price = host.spot_dollars_per_hour if spot and host.spot_dollars_per_hour else host.dollars_per_hour
        machine = RentedMachine(
            machine_id=str(next(self._numbers)),
            order=order,
            host=host,
            spot=spot,
            dollars_per_hour=price * host.dearer,
            made_at=made_at,
            listed_at=made_at + self._draw(self.habits.listed_s),
            charged_at=made_at,
        )
        machine.to_come = self._future(machine, made_at + self._draw(self.habits.making_s))
        self.every[machine.machine_id] = self._by_host[host.host] = machine
        return machine

    def _future(self, machine: RentedMachine, loading_at: float) -> list[tuple[float, State]]:
        """What will happen to a machine that starts, unless somebody interferes."""
        if machine.host.start is StartBehavior.HANGS:
            return [(loading_at, State.LOADING)]
        started_at = loading_at + self._draw(self.habits.loading_s)
        if machine.host.start is StartBehavior.FAILS:
            return [(loading_at, State.LOADING), (started_at, State.FAILED)]
        future = [(loading_at, State.LOADING), (started_at, State.RUNNING)]
        outbid_at = started_at + self._after(self.habits.outbid_h if machine.spot else inf)
        lost_at = started_at + self._after(self.habits.lost_h)
        if outbid_at < lost_at:
            back_at = outbid_at + self._draw(self.habits.back_s)
            future += [(outbid_at, State.OUTBID), (back_at, State.RUNNING)]
        elif lost_at < inf:
            future.append((lost_at, State.LOST))
        return future

    def _catch_up(self, *only: RentedMachine) -> None:
        """Let happen and charge what was due by now."""
        now = self.clock()
        for machine in only or self._by_host.values():
            end = min(now, machine.ended_at)
            while machine.to_come and machine.to_come[0][0] <= min(end, machine.stop_at):
                at, state = machine.to_come.pop(0)
                self._charge(machine, at)
                machine.state = state
            if machine.stop_at <= end:
                self._charge(machine, machine.stop_at)
                machine.state, machine.to_come, machine.stop_at = State.STOPPED, [], inf
            self._charge(machine, end)

    def _charge(self, machine: RentedMachine, until: float) -> None:
        if until > machine.charged_at:
            machine.dollars += self.rate(machine) * (until - machine.charged_at) / HOUR
            machine.charged_at = until

    def _existing(self, machine_id: str) -> RentedMachine:
        machine = self.every.get(machine_id)
        if machine is None or machine.ended_at < inf or machine.made_at > self.clock():
            raise MarketError(CallFault.UNKNOWN)
        self._catch_up(machine)
        return machine

    def _draw(self, bounds: tuple[float, float]) -> float:
        return self._rng.uniform(*bounds)

    def _after(self, mean_h: float) -> float:
        return self._rng.expovariate(1 / (mean_h * HOUR)) if mean_h < inf else inf
