"""Renter: carries out what managers/rental decides: it rents machines, watches them and destroys them.

It exists on one node of the cluster at a time (renting.py). Each intent is on the disk before the order is sent.
The ledger is only replaced atomically, between two awaits, so orders may be under way while machines are watched.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from typing import Protocol

from config.rental import MachineRequest, RentalSettings
from managers.rental.auto_scaling import AutoScaling, Choice
from managers.rental.cluster_view import ClusterView
from managers.rental.duties import called, drained, kept, returned, to_destroy, to_drain, to_keep
from managers.rental.idle_detection import watched
from managers.rental.ledger import Ledger, Rental
from managers.rental.life_cycle import charged, listed, planned, refused, rented, unanswered, unlisted
from managers.rental.limits import limited
from managers.rental.provider import (
    MachineOrder,
    OfferSearch,
    OrderRefusedError,
    Provider,
    ProviderClosedError,
    ProviderError,
)
from managers.state.line import one_line
from ringrift_core.errors import RingriftError, StorageError

LOOK_S = 30.0  # between two looks at all machines
SWEEP_S = 300.0  # between two lists while nothing is rented or wanted
REFUSALS_MAX = 10  # of one check
INVITED_S = 3600.0  # how long a machine can join, on top of the time that it may take to start

logger = logging.getLogger(__name__)
Clock = Callable[[], float]  # unix seconds


class RentingCluster(Protocol):
    """What renting needs of the cluster; its orders raise a RingriftError when they cannot be carried out now."""

    def may_rent(self) -> bool:
        """Whether this node is the one that rents, and will be while an order is carried out."""

    def view(self) -> ClusterView:
        """The nodes of rented machines, and whether there is work for more."""

    async def invite(self, for_s: float) -> tuple[str, str]:
        """The name of a new node, and the token with which it can join."""

    async def drain(self, node: str) -> bool:
        """Give a node no new jobs and have others copy its files; True when that is done. Repeat it until then."""

    async def resume(self, node: str) -> None:
        """Give a node jobs again that was draining."""

    async def forget(self, node: str) -> None:
        """Remove a node that is gone, or has never come."""


class Renter:
    """Rents for one cluster with the accounts of one node."""

    def __init__(
        self,
        settings: RentalSettings,
        providers: Mapping[str, Provider],
        cluster: RentingCluster,
        order: Callable[[MachineRequest, str, str], MachineOrder],
        keep: Callable[[Ledger], Awaitable[None]],
        clock: Clock,
        ledger: Ledger,
    ) -> None:
        """`order` makes the order for a machine from an entry of the plan, its name, and its node's token.

        `keep` stores a ledger; StorageError if it cannot. The renter continues from `ledger`.
        """
        self._settings = settings
        self._providers = providers
        self._cluster = cluster
        self._order = order
        self._keep = keep
        self._clock = clock
        self._storing = asyncio.Lock()
        self._stored: Ledger | None = None
        self._scaling = AutoScaling(settings)
        named = {*(it.provider for it in ledger.rentals.values()), *(it.provider for it in ledger.plan.machines)}
        for name in named - providers.keys():
            ledger = unlisted(ledger, name, "this node has no API key for this provider")
        self.ledger = ledger
        self.waits = ""  # why no more machines are rented
        self.would_rent: tuple[Choice, ...] = ()  # if there were a budget

    async def store(self) -> None:
        """Return when the present ledger is on the disk."""
        async with self._storing:
            present = self.ledger
            if self._stored is not present:
                await self._keep(present)
                self._stored = present

    # ---- AUTO_SCALING ----

    async def check(self) -> None:
        """Rent more machines if they are wanted and allowed; without a budget only say which."""
        self.would_rent = ()
        if not self._cluster.may_rent():
            return
        cluster, now = self._cluster.view(), self._clock()
        for rental in self._scaling.returning(self.ledger, cluster):
            await self._return(rental)
        count, self.waits = self._scaling.growth(self.ledger, cluster, now)
        try:
            if count:
                await self._read_lists()
                await self._rent_some(count, await self._choices())
        except RingriftError as error:  # the next check tries again
            logger.warning("not renting a machine: %s", error)
            self.waits = one_line(str(error))

    async def _choices(self) -> list[Choice]:
        """All offers for the machines of the plan."""
        found = list[Choice]()
        for request in self.ledger.plan.machines:
            provider = self._providers.get(request.provider)
            if provider is None:
                continue
            asked = OfferSearch(request.gpu, request.gpus, request.disk_gb, request.spot, request.max_dollars_per_hour)
            try:
                found += [Choice(request, offer) for offer in await provider.offers(asked)]
            except ProviderError as error:
                logger.warning("cannot list offers from %s: %s", request.provider, error)
        return found

    async def _rent_some(self, count: int, choices: list[Choice]) -> None:
        """Rent the best machines that are allowed, or only name them if no budget is set."""
        if not self.ledger.plan.budget_dollars:
            self.would_rent = tuple(self._scaling.foreseen(self.ledger, choices, count, self._clock()))
            self.waits = "no budget is set, so this is a dry run"
            return
        for _ in range(count + REFUSALS_MAX):
            choice, self.waits = self._scaling.best(self.ledger, choices, self._clock())
            if choice is None:
                break
            choices.remove(choice)
            count -= await self._rent(choice)
            if not count:
                break

    async def _rent(self, choice: Choice) -> bool:
        """Rent one machine; False if there is surely none."""
        node, token = await self._cluster.invite(INVITED_S + 60 * self._settings.start_minutes)
        name = self.ledger.name_of(node)
        order = self._order(choice.request, name, token)
        self.ledger = planned(self.ledger, choice.offer, choice.request, name, self._clock())
        try:
            machine_id = await self._send(choice, order)
        except (OrderRefusedError, StorageError) as error:
            logger.warning("no machine was rented: %s", error)
            closed = one_line(str(error)) if isinstance(error, ProviderClosedError) else ""
            self.ledger = refused(self.ledger, name, self._clock(), closed)
            await self._forget(node)
            return False
        except ProviderError as error:
            logger.warning("%s may or may not have been rented: %s", name, error)
            self.ledger = unanswered(self.ledger, name, self._clock())
        else:
            logger.info("rented %s: %s at %s, %.3f dollars per hour", name, choice.offer.gpu or "no GPU",
                        choice.offer.provider, choice.offer.dollars_per_hour)  # fmt: skip
            self.ledger = rented(self.ledger, name, machine_id, self._clock())
        await self.store()
        return True

    async def _send(self, choice: Choice, order: MachineOrder) -> str:
        """Store the intent, then send the order; returns the id of the machine."""
        await self.store()
        if not self._cluster.may_rent():
            raise OrderRefusedError("another node may have taken over renting machines")
        return await self._providers[choice.offer.provider].rent(choice.offer, order)

    async def _return(self, rental: Rental) -> None:
        try:
            await self._cluster.resume(rental.node)
        except RingriftError as error:
            logger.warning("rented machine %s could not be put back to work yet: %s", rental.node, error)
        else:
            self.ledger = returned(self.ledger, rental, self._clock())

    # ---- IDLE_SHUTDOWN ----

    async def manage_machines(self) -> None:
        """Read the lists of all machines, move each machine on, and end those that are not wanted."""
        if not self._cluster.may_rent():
            return
        await self._read_lists()
        before, now = self.ledger, self._clock()
        ledger = watched(charged(before, now), self._cluster.view(), self._settings, now)
        self.ledger = limited(ledger, self._settings, now)
        self._log_changes(before)
        try:
            await self.store()
        except StorageError as error:  # machines must still be destroyed
            logger.error("%s", error)  # noqa: TRY400
        if not self._cluster.may_rent():
            return
        async with asyncio.TaskGroup() as tasks:
            for rental in self._mine(to_destroy(self.ledger, now, self._settings.proof_seconds)):
                tasks.create_task(self._destroy(rental))
            keeping, until = to_keep(self.ledger, now)
            for rental in self._mine(keeping):
                tasks.create_task(self._keep_until(rental, until))
            for name in before.rentals.keys() - self.ledger.rentals.keys():
                tasks.create_task(self._forget(before.rentals[name].node))

    def _mine(self, rentals: list[Rental]) -> list[Rental]:
        """Those at providers for which this node has a key."""
        return [it for it in rentals if it.provider in self._providers]

    async def _read_lists(self) -> None:
        """Read the lists of all providers; less often where nothing is rented or wanted."""
        ledger, now = self.ledger, self._clock()
        wants_some = bool(ledger.plan.machines) and not ledger.end_all_at
        async with asyncio.TaskGroup() as tasks:
            for name, provider in self._providers.items():
                account = ledger.account(name)
                known_since = max(account.clean_since, ledger.trusted_from)  # lists before that prove nothing
                is_quiet = account.listed_at - known_since > self._settings.lag_seconds
                if ledger.rentals or wants_some or not is_quiet or now - account.listed_at >= SWEEP_S:
                    tasks.create_task(self._read_list(name, provider, now))

    async def _read_list(self, name: str, provider: Provider, now: float) -> None:
        try:
            machines = await provider.machines()
        except ProviderError as error:
            logger.warning("cannot list the machines at %s: %s", name, error)
            self.ledger = unlisted(self.ledger, name, one_line(str(error)))
        else:
            self.ledger = listed(self.ledger, name, machines, now, self._settings.lag_seconds)

    async def _destroy(self, rental: Rental) -> None:
        self.ledger = called(self.ledger, rental, self._clock())
        try:
            await self._providers[rental.provider].destroy(rental.machine_id)
        except ProviderError as error:
            logger.warning("rented machine %s has not been destroyed yet: %s", rental.name, error)

    async def drain(self) -> None:
        """Have the nodes of machines that drain give away their work and their files.

        That takes time, during which `check` keeps running: it destroys them when their time is up.
        """
        for rental in to_drain(self.ledger):
            try:
                if self._cluster.may_rent() and await self._cluster.drain(rental.node):
                    self.ledger = drained(self.ledger, rental, self._clock())
            except RingriftError as error:
                logger.warning("could not start draining rented machine %s yet: %s", rental.node, error)

    async def _keep_until(self, rental: Rental, until: float) -> None:
        try:
            await self._providers[rental.provider].keep_until(rental.machine_id, until)
        except ProviderError as error:
            logger.warning("could not postpone the shutdown of %s: %s", rental.name, error)
        else:
            self.ledger = kept(self.ledger, rental, until)

    async def _forget(self, node: str) -> None:
        try:
            await self._cluster.forget(node)
        except RingriftError as error:  # the leader forgets it later, because it is silent
            logger.info("rented machine %s has not been removed from the cluster yet: %s", node, error)

    def _log_changes(self, before: Ledger) -> None:
        """Log which machines are in another phase."""
        for name in before.rentals.keys() | self.ledger.rentals.keys():
            old, new = before.rentals.get(name), self.ledger.rentals.get(name)
            if new is None or old is None or old.phase is not new.phase:
                logger.info(
                    "%s is %s%s", name, "gone" if new is None else new.phase, f": {new.why}" if new and new.why else ""
                )
