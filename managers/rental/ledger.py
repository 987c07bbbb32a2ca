"""Ledger: what a cluster has rented, the phase of each machine, and what everything has cost.

    planned --> starting --> joined <--> draining --> ending --> (gone)
        \\--> requested --^

The node that rents stores the ledger before it sends an order, so no machine is forgotten. A rental leaves the ledger
when its provider's listings have confirmed that the machine is gone. What changes a ledger is in ledger_updates.py.
"""

from enum import StrEnum
from typing import Annotated, Self

from pydantic import Field, model_validator

from managers.rental.proof.records import ProviderProof
from managers.rental.provider import MachineStatus
from managers.rental.traffic_costs import TrafficCostMeter
from managers.rental.typed_replace import replace
from managers.state.migrations.rental_ledger import migrate_ledger
from managers.state.records.base import Count, Elo, Game, Name, StateRecord, Text, Time
from ringrift_core.config.rental_section import RentalPlan
from ringrift_core.units import HOUR_S

FORMAT = "ringrift.rental/5"  # docs/formats/versions.md
MACHINE_PREFIX = "rr-"  # of the names of the machines that any cluster rents
LISTING_S = 0.3  # time that each machine adds to a listing: Vast.ai allows a page of 25 every 5.5 s
FRESH_S = 300.0  # an older listed price is not relied on, because the machine may have begun to run since

Dollars = Annotated[float, Field(ge=0, le=1e9)]


class RentalPhase(StrEnum):
    """Where a rental is between its intent and its proven end."""

    PLANNED = "planned"  # stored; the order is being sent
    REQUESTED = "requested"  # the order was sent, and it is not known whether it took effect
    STARTING = "starting"  # there is a machine, and its node has not joined yet
    JOINED = "joined"
    DRAINING = "draining"  # its node gets no new jobs, and others copy what only it has
    ENDING = "ending"  # it is being destroyed


STAYING = frozenset({RentalPhase.PLANNED, RentalPhase.REQUESTED, RentalPhase.STARTING, RentalPhase.JOINED})


class Tunnel(StateRecord):
    """The SSH connection through which a machine reaches a node that it cannot call."""

    node: Name  # the node that opens it; only that one has the keys
    address: Text = ""  # HOST:PORT of the machine's SSH server, from the latest listing that had it
    error: Text = "the provider has listed no port for it"  # why it is down; "" while it is open


class Rental(StateRecord):
    """One machine."""

    name: Name  # unique, and chosen before the order: the machine and its node are found by it
    provider: Name
    wish: Text = ""  # the entry of the plan for which it was rented; "": not known
    kind: Text = ""  # machines of one kind should work equally fast
    host: Text = ""
    spot: bool = False
    offered: Dollars  # the offer's dollars per hour for the running machine
    dollars_per_hour_max: Dollars = 0.0  # the machine is released above this price; 0 leaves only the plan's limit
    phase: RentalPhase
    since: Time  # when the present phase began
    planned_at: Time
    machine_id: Text = ""  # "": not known
    status: MachineStatus = MachineStatus.STARTING  # the status in the latest listing
    listed: Dollars = 0.0  # dollars per hour in that status
    listed_at: Time = 0.0  # when the machine was last listed; 0 if it never was
    absent_at: Time = 0.0  # since when listings have lacked the machine; 0 if the latest has it or was too early
    heard_at: Time = 0.0  # when its node was last heard
    worked_at: Time = 0.0  # when its node was last useful
    games: Count = 0  # number of games that its node has played
    called_at: Time = 0.0  # when its destruction was last requested
    kept_until: Time = 0.0  # when the provider will terminate it, unless postponed; 0: not scheduled
    dollars: Dollars = 0.0  # total cost so far
    may_return: bool = False  # it is draining only for lack of work
    why: Text = ""  # why it is being released
    gpus: Count = 0  # number of GPUs that are paid for; 0 if there are none or it is unknown
    gpu_idle_since: Time = 0.0  # since when no GPU has computed although one should; 0 while one does
    traffic: TrafficCostMeter = TrafficCostMeter()
    traffic_dollars: Dollars = 0.0  # the part of `dollars` that is for traffic
    evaluations: dict[str, Count] = Field(default_factory=dict)  # its node's counts by game at `heard_at`
    work: Annotated[float, Field(ge=0)] = 0.0  # the selfplay that it did in `work_hours` (offer_ranking.py)
    work_hours: Annotated[float, Field(ge=0)] = 0.0  # the time in which its speed was measured
    deadline: Time | None = None  # it has shut itself down by then, unless this is postponed; None: not known yet
    estimated_dollars: Dollars = 0.0  # the part of `dollars` for time in which it may already have been gone
    status_message: Text = ""  # the provider's message in the latest listing
    tunnel: Tunnel | None = None  # None if the machine calls the cluster itself
    disk_dollars_per_hour: Dollars = 0.0  # what it costs beyond its deadline if no container runs that could end it
    billed_dollars: Dollars = 0.0  # on the provider's latest bill
    excess_dollars: Dollars = 0.0  # the part of `dollars` that only the bill has shown
    excess_dollars_per_hour: Dollars = 0.0  # the moving average of that
    minimum_dollars: Dollars = 0.0  # `dollars` at the latest allowance, to which a refund below this would add

    @property
    def node_name(self) -> str:
        """The name of its node, which joins the cluster as a guest."""
        return machine_node_name(self.name)

    @property
    def is_still_billed(self) -> bool:
        """False once it is destroyed and unlisted; ledger_updates.py charges the gap if it is listed again."""
        return not (self.phase is RentalPhase.ENDING and self.absent_at)

    @property
    def hourly_traffic_cost(self) -> float:
        """The estimated dollars per hour for its traffic now."""
        return self.traffic.dollars_per_hour if self.is_still_billed else 0.0

    def is_presumed_gone(self, now: float) -> bool:
        """Whether its deadline has passed, and no listing has shown it since."""
        return self.deadline is not None and self.listed_at < self.deadline < now

    def charged_until(self, now: float) -> float:
        """The time up to which it is charged without a listing that shows it."""
        return now if self.deadline is None else min(now, self.deadline)

    def hourly_cost(self, now: float) -> float:
        """The dollars per hour that it costs now, at most, without traffic."""
        if not self.is_still_billed:
            return 0.0
        if self.is_presumed_gone(now):  # only a running container shuts itself down
            return 0.0 if self.status is MachineStatus.RUNNING or self.absent_at else self.disk_dollars_per_hour
        return self.listed if now - self.listed_at < FRESH_S else self.running_hourly_price

    @property
    def running_hourly_price(self) -> float:
        """The dollars per hour that it costs while it runs."""
        return max(self.listed, self.offered)

    @property
    def budgeted_hourly_cost(self) -> float:
        """The dollars per hour that the budget must cover: its price, its traffic, and what it may not report."""
        excess_rate = 0.0 if self.phase is RentalPhase.ENDING else self.excess_dollars_per_hour
        unreported_rate = self.traffic.price.reserve_dollars_per_hour + excess_rate
        return self.running_hourly_price + self.traffic.dollars_per_hour + unreported_rate


class PastMachine(StateRecord):
    """A machine that is gone, or was left to another cluster, and whose bill may still correct the ledger's totals."""

    provider: Name
    machine_id: Text  # "": its order got no response, and it was never listed
    kind: Text = ""
    ordered_at: Time
    seen_at: Time  # the latest time at which it may have existed
    dollars: Dollars  # its part of `Ledger.past_dollars`; the next three fields are as in `Rental`
    traffic_dollars: Dollars = 0.0
    estimated_dollars: Dollars = 0.0
    minimum_dollars: Dollars = 0.0
    is_final: bool = False  # its bill is complete


def machine_node_name(machine: str) -> str:
    """Derive the name of a machine's node from the machine's name. Both end in the same random digits."""
    return f"guest.{machine.rpartition('-')[2]}"


class MachineTypeStats(StateRecord):
    """What machines of one kind have done, and for how much money."""

    hours: Annotated[float, Field(ge=0)] = 0.0
    dollars: Dollars = 0.0
    games: Count = 0
    work: Annotated[float, Field(ge=0)] = 0.0
    work_hours: Annotated[float, Field(ge=0)] = 0.0

    def plus_rental(self, rental: Rental, now: float) -> "MachineTypeStats":
        """Return the statistics with a machine's hours, cost and games up to `now` added."""
        rented_until = max(rental.charged_until(now), rental.listed_at)
        return MachineTypeStats(
            hours=self.hours + max(0.0, rented_until - rental.planned_at) / HOUR_S,
            dollars=self.dollars + rental.dollars,
            games=self.games + rental.games,
            work=self.work + rental.work,
            work_hours=self.work_hours + rental.work_hours,
        )


class BadHost(StateRecord):
    """A host on which machines did not start, or were faulty."""

    failures: Count
    at: Time  # time of the latest failure


class AccountStatus(StateRecord):
    """What is known of the account with a provider."""

    listed_at: Time = 0.0  # when the latest list that could be read was requested
    clean_since: Time = 0.0  # since when listings have had no machine of this cluster; 0 if the latest has one
    trouble: Text = ""  # why the latest list could not be read; "" if it could
    closed_at: Time = 0.0  # when the provider last refused an order until a person acts
    closed: Text = ""  # the provider's message for that refusal
    other_machines: tuple[Text, ...] = ()  # the machines of other RingRift clusters in the latest list
    earlier_machines: Count = 0  # how many of those belong to `Ledger.earlier_fleets`
    billed_at: Time = 0.0  # when the bill was last read
    billed_until: Time = 0.0  # that bill has all charges up to this time
    bill_error: Text = ""  # why the latest attempt to read it has failed; "" if it has not
    clock_ahead_s: float | None = None  # how far the ledger's times are ahead of the provider's clock; None: not known

    def provider_time(self, at: float) -> float:
        """Convert a time of the ledger to the provider's clock."""
        return at - (self.clock_ahead_s or 0.0)


class FailureReport(StateRecord):
    """What is known of a machine that was destroyed because it did not work."""

    machine: Name
    provider: Name
    host: Text
    reason: Text  # why it was released
    provider_message: Text
    last_step: Text  # of its start, such as "fetched the package"; "": its output shows none
    output: tuple[Text, ...]  # its last lines
    output_error: Text = ""  # why the output could not be read
    tunnel_error: Text = ""  # why its tunnel was down


class RentalEndCause(StrEnum):
    """Why renting ended before the budget was spent."""

    NO_GAINS = "no_gains"
    LEARNING_BROKEN = "learning_broken"
    PROOF_FAILED = "proof_failed"
    TRIAL_FINISHED = "trial_finished"
    INTERRUPTED = "interrupted"


class RentalEnd(StateRecord):
    """The decision to release all machines and to keep the rest of the budget."""

    cause: RentalEndCause
    reason: Text  # a clause for people, such as "hex8_2p training jobs are failing"
    at: Time


class BudgetAllowance(StateRecord):
    """The latest amount that a user has allowed with `rent --budget`."""

    dollars: Dollars
    at: Time
    spent_before: Dollars  # the cluster's total spending at that time
    request_id: Name | None  # identifies the HTTP request; None for the command that started the node
    chosen_plan: RentalPlan  # the plan that follows from the amount; other values in force come from a user


class GainTracking(StateRecord):
    """What a rental has gained; gain_tracking.py updates it."""

    since: Time  # when the present budget and settings took effect; earlier tests and failures do not count
    budget_dollars: Dollars
    settings_revision: Count
    start_dollars: Dollars  # the total spending when the budget took effect
    renewed_at: Time  # the latest gain, or `since` if that is later
    renewed_dollars: Dollars  # the total spending when `renewed_at` was set
    machines: Count  # the most machines that may be rented now
    gained_at: dict[str, Time] = Field(default_factory=dict)  # the latest gain of each game that has had one
    paused_games: tuple[Game, ...] = ()
    # The time since `renewed_at` without a renter or without machines. It says nothing about learning.
    unwatched_s: Annotated[float, Field(ge=0)] = 0.0


class GameUsage(StateRecord):
    """What the jobs of each game cost on rented machines in an interval; report/summary/costs.py records it."""

    start: Time
    end: Time
    dollars: dict[str, Dollars]  # by game, without idle machines and traffic


class FolderIdentity(StateRecord):
    """What tells a folder from a copy of it."""

    location: str  # host and path
    inode: int

    def is_copy_of(self, other: Self) -> bool:
        """Both must differ: renaming changes only the location, and some file systems renumber their inodes."""
        return self.location != other.location and self.inode != other.inode


class Ledger(StateRecord):
    """Everything that a cluster has rented."""

    form: str = FORMAT
    cluster: Annotated[str, Field(pattern="^[0-9a-f]{8}$")]  # the beginning of the cluster's id
    node: Name  # the node that rents
    grant: Count = 0  # the seq at which that node got the renter role; 0 if it never did
    rentals: dict[str, Rental] = Field(default_factory=dict)  # by name
    past_dollars: Dollars = 0.0  # the cost of machines that are gone
    charged_at: Time = 0.0  # costs have been counted up to this time
    # Statistics of machines that are gone, by kind.
    past_kinds: dict[str, MachineTypeStats] = Field(default_factory=dict)
    bad_hosts: dict[str, BadHost] = Field(default_factory=dict)  # by provider and host
    accounts: dict[str, AccountStatus] = Field(default_factory=dict)  # by provider
    failed_starts: Count = 0  # failed starts since a machine last joined
    useless: Count = 0  # machines that were idle although there was work, since one last did something
    failed_at: Time = 0.0  # when a machine last added to `failed_starts` or `useless`
    proofs: dict[str, ProviderProof] = Field(default_factory=dict)  # by provider
    is_trial: bool = False  # the rental ends when the proof has finished
    plan: RentalPlan = RentalPlan()  # the plan in force
    settings_plan: RentalPlan = RentalPlan()  # the values that were last taken from a node's settings
    trusted_from: Time = 0.0  # from this time on, listings show all machines that an earlier renter may have ordered
    end_all_at: Time = 0.0  # when a user asked to destroy all machines; 0: not requested
    past_traffic_dollars: Dollars = 0.0  # the part of `past_dollars` that is for traffic
    exhausted_budget: Dollars = 0.0  # the budget at whose end the machines were released; 0: none
    end: RentalEnd | None = None  # while it is set, machines are drained and none is rented
    allowance: BudgetAllowance | None = None
    start_budget: Dollars | None = None  # the `--budget` with which a node was last started, to recognize a restart
    is_closed: bool = False  # a person has left `rent` with Ctrl-C, so the next `rent` is not a restart
    gains: GainTracking | None = None  # None until a machine has joined, or if `rental.follow_gains` is off
    surplus_since: Time | None = None  # since when more machines have been rented than the cluster can use
    trained_elo: Elo | None = None  # the latest `ClusterView.trained_elo`; None while nothing is rented
    rented_elo: Elo = 0.0  # how much that has risen while machines were rented
    game_usage: tuple[GameUsage, ...] = ()  # the oldest first
    past_estimated_dollars: Dollars = 0.0  # the part of `past_dollars` that is an estimate
    estimated_until: Time = 0.0  # the end of the latest time whose cost is an estimate
    failure_reports: tuple[FailureReport, ...] = ()  # since the latest `rent --budget`, the oldest first
    past_machines: dict[str, PastMachine] = Field(default_factory=dict)  # those of the last days, by name
    refunded_dollars: Dollars = 0.0  # by how much corrections have lowered `spent_dollars`, in total
    fleet: Annotated[str, Field(pattern="^([0-9a-f]{8})?$")] = ""  # replaces `cluster` in names, after a restore
    earlier_fleets: dict[str, Time] = Field(default_factory=dict)  # those of restored backups, and since when
    ends_earlier_fleets: bool = False  # `end_all_at` also applies to their machines
    folder: FolderIdentity | None = None  # of the folder in which the renter keeps this file

    @model_validator(mode="before")
    @classmethod
    def _migrate(cls, fields: object) -> object:
        try:
            return migrate_ledger(fields) if isinstance(fields, dict) else fields
        except (KeyError, TypeError, AttributeError) as error:  # pydantic reports only a ValueError as invalid input
            raise ValueError(f"a field is missing or has the wrong type: {error}") from error

    @property
    def updated_at(self) -> float:
        """The time of the latest charge or order, which tells the newer of two copies."""
        return max([self.charged_at, *(rental.planned_at for rental in self.rentals.values())])

    @property
    def last_rented_at(self) -> float:
        """The latest time at which a machine was rented, or 0 if that was not recorded."""
        return self.game_usage[-1].end if self.game_usage else 0.0

    @property
    def listing_allowance_s(self) -> float:
        """How long it may take to list this many machines."""
        return LISTING_S * len(self.rentals)

    @property
    def traffic_dollars(self) -> float:
        """The part of `spent_dollars` that is for traffic."""
        return self.past_traffic_dollars + sum(rental.traffic_dollars for rental in self.rentals.values())

    @property
    def estimated_dollars(self) -> float:
        """The part of `spent_dollars` that is an estimate, because machines were not seen to run for that time."""
        return self.past_estimated_dollars + sum(rental.estimated_dollars for rental in self.rentals.values())

    @property
    def hourly_traffic_cost(self) -> float:
        """The estimated dollars per hour for the traffic of all machines."""
        return sum(rental.traffic.dollars_per_hour for rental in self.rentals.values())

    @property
    def tunnels(self) -> dict[str, Tunnel]:
        """The tunnels of all machines that have one, by machine."""
        return {name: rental.tunnel for name, rental in self.rentals.items() if rental.tunnel is not None}

    @property
    def name_prefix(self) -> str:
        """How the names of this cluster's machines begin."""
        return f"{MACHINE_PREFIX}{self.fleet or self.cluster}-"

    @property
    def earlier_prefixes(self) -> tuple[str, ...]:
        """How the names begin in the clusters whose backups this one was restored from."""
        return tuple(f"{MACHINE_PREFIX}{fleet}-" for fleet in self.earlier_fleets)

    @property
    def managed_prefixes(self) -> tuple[str, ...]:
        """How the names of the machines begin that this cluster adopts and destroys."""
        has_earlier = self.end_all_at and self.ends_earlier_fleets
        return (self.name_prefix, *self.earlier_prefixes) if has_earlier else (self.name_prefix,)

    @property
    def spent_dollars(self) -> float:
        """What everything has cost until `charged_at`."""
        return self.past_dollars + sum(rental.dollars for rental in self.rentals.values())

    @property
    def is_exhausted(self) -> bool:
        """Whether the machines were released because the present budget ran out."""
        return 0 < self.plan.budget_dollars <= self.exhausted_budget

    @property
    def paused_games(self) -> tuple[str, ...]:
        """The games that rented machines should not play."""
        return () if self.gains is None else self.gains.paused_games

    @property
    def unspent_dollars(self) -> float:
        """The rest of the budget."""
        return max(0.0, self.plan.budget_dollars - self.spent_dollars)

    @property
    def spendable_dollars(self) -> float:
        """The rest of the budget, less what machines may have cost that neither the ledger nor a bill shows yet."""
        reserve = 0.0
        for rental in self.rentals.values():
            if billed_until := self.account_status(rental.provider).billed_until:
                unbilled_s = rental.charged_until(self.charged_at) - max(billed_until, rental.planned_at)
                possible_dollars = rental.billed_dollars + rental.budgeted_hourly_cost * max(0.0, unbilled_s) / HOUR_S
                reserve += max(0.0, possible_dollars - rental.dollars)
        return max(0.0, self.unspent_dollars - reserve)

    @property
    def budgeted_hourly_cost(self) -> float:
        """The dollars per hour of all machines that the budget must cover."""
        return sum(rental.budgeted_hourly_cost for rental in self.rentals.values())

    @property
    def running_hourly_price(self) -> float:
        """The dollars per hour of all machines while they run, whatever they do now."""
        return sum(rental.running_hourly_price for rental in self.rentals.values())

    @property
    def stats_by_type(self) -> dict[str, MachineTypeStats]:
        """What machines of each kind have done so far."""
        stats = dict(self.past_kinds)
        for rental in self.rentals.values():
            stats[rental.kind] = stats.get(rental.kind, MachineTypeStats()).plus_rental(rental, self.charged_at)
        return stats

    def machine_name(self, node: str) -> str:
        """The name for the machine of a new node."""
        return self.name_prefix + node.rpartition(".")[2]

    def account_status(self, provider: str) -> AccountStatus:
        """What is known of the account with a provider."""
        return self.accounts.get(provider) or AccountStatus()

    def is_watched(self, rental: Rental, now: float) -> bool:
        """Whether a renter has listed the provider's machines recently, and the deadline has not passed since."""
        seen_at = max(self.account_status(rental.provider).listed_at, rental.listed_at, rental.planned_at)
        has_expired = rental.deadline is not None and seen_at < rental.deadline < now
        return now - seen_at < FRESH_S + 2 * self.listing_allowance_s and not has_expired

    def with_end(self, cause: RentalEndCause, reason: str, now: float) -> "Ledger":
        """Return a copy in which renting has ended. If it has ended already, the first reason is kept."""
        return replace(self, end=self.end or RentalEnd(cause=cause, reason=reason, at=now))

    def with_renting_resumed(self) -> "Ledger":
        """Return a copy in which renting continues after it has ended by itself. `end_all_at` is left as it is."""
        # A proof that has failed or was cut short starts over.
        proofs = {
            provider: proof
            for provider, proof in self.proofs.items()
            if proof.has_passed or (proof.pending_steps and self.end is None)
        }
        ledger = replace(self, proofs=proofs, is_trial=False)
        gains = self.gains if self.end is None and self.rentals else None
        return replace(ledger, end=None, gains=gains, is_closed=False, exhausted_budget=0.0)

    def with_rentals(self, *rentals: Rental) -> "Ledger":
        """Return a copy with these rentals added or replaced."""
        return replace(self, rentals={**self.rentals, **{rental.name: rental for rental in rentals}})

    def with_account(self, provider: str, account: AccountStatus) -> "Ledger":
        """Return a copy with the status of an account added or replaced."""
        return replace(self, accounts={**self.accounts, provider: account})

    def with_tunnel(self, machine: str, tunnel: Tunnel) -> "Ledger":
        """Return a copy with a machine's tunnel added or replaced."""
        return self.with_rentals(replace(self.rentals[machine], tunnel=tunnel))

    def with_proof(self, provider: str, proof: ProviderProof) -> "Ledger":
        """Return a copy with a provider's proof added or replaced."""
        return replace(self, proofs={**self.proofs, provider: proof})

    def with_rentals_closed(self, rental: Rental, *others: Rental) -> "Ledger":
        """Return a copy without these rentals. Their costs and games move to the totals of past machines."""
        ended = (rental, *others)
        rentals = dict(self.rentals)
        kinds = dict(self.past_kinds)
        past_machines = dict(self.past_machines)
        for gone in ended:
            rentals.pop(gone.name, None)
            if gone.machine_id:
                kinds[gone.kind] = kinds.get(gone.kind, MachineTypeStats()).plus_rental(gone, self.charged_at)
            if gone.machine_id or gone.dollars:
                past_machines[gone.name] = PastMachine(
                    provider=gone.provider,
                    machine_id=gone.machine_id,
                    kind=gone.kind,
                    ordered_at=gone.planned_at,
                    seen_at=gone.absent_at or self.charged_at,
                    dollars=gone.dollars,
                    traffic_dollars=gone.traffic_dollars,
                    estimated_dollars=gone.estimated_dollars,
                    minimum_dollars=gone.minimum_dollars,
                )
        return replace(
            self,
            rentals=rentals,
            past_dollars=self.past_dollars + sum(gone.dollars for gone in ended),
            past_traffic_dollars=self.past_traffic_dollars + sum(gone.traffic_dollars for gone in ended),
            past_estimated_dollars=self.past_estimated_dollars + sum(gone.estimated_dollars for gone in ended),
            past_kinds=kinds,
            past_machines=past_machines,
        )
