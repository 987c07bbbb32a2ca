"""A `Provider` on a market, without HTTP, for tests of what rents."""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from managers.rental.provider import (
    AccountBlockedError,
    ListedMachine,
    MachineCharge,
    MachineLaunchSpec,
    MachineOffer,
    MachineStatus,
    OfferGoneError,
    OfferSearchCriteria,
    OrderRefusedError,
    ProviderError,
    meets_requirements,
)
from p2p.rental.providers import vast
from tests.clouds.market import CallFault, Host, Market, MarketError, RentedMachine, State

STATUSES = {
    State.MAKING: MachineStatus.STARTING,
    State.LOADING: MachineStatus.STARTING,
    State.RUNNING: MachineStatus.RUNNING,
    State.STOPPED: MachineStatus.STOPPED,
    State.OUTBID: MachineStatus.STOPPED,
    State.FAILED: MachineStatus.FAILED,
    State.LOST: MachineStatus.UNKNOWN,
}
REFUSALS = {
    CallFault.BUSY: OrderRefusedError,
    CallFault.TAKEN: OfferGoneError,
    CallFault.CLOSED: AccountBlockedError,
    CallFault.GPU_LIMIT: AccountBlockedError,
}


async def no_time(_seconds: float) -> None:
    """The answers come at once."""


class Account:
    """What an adapter for a provider does; `wait` passes the time that a call takes.

    `ends`: whether the provider ends machines by itself when nobody keeps them.
    """

    name = "vast"

    def __init__(self, market: Market, wait: Callable[[float], Awaitable[None]] = no_time, *, ends: bool = True):
        self.market = market
        self._wait = wait
        self._ends = ends
        self.is_key_revoked = False
        self.responded_at = None

    async def search_offers(self, wish: OfferSearchCriteria) -> list[MachineOffer]:
        hosts = await self._ask(self.market.offers)
        fitting = [it for it in hosts if it.gpus == wish.gpus and wish.gpu in {"", it.gpu}]
        offers = [self._offer(it, wish) for it in fitting if not wish.spot or it.spot_dollars_per_hour]
        return sorted(
            (offer for offer in offers if meets_requirements(offer, wish)), key=lambda it: it.dollars_per_hour
        )

    async def list_machines(self) -> list[ListedMachine]:
        return [self._machine(it) for it in await self._ask(self.market.machines)]

    async def read_bill(self, since: float, until: float) -> list[MachineCharge]:
        def read() -> list[MachineCharge]:
            now = self.market.clock()
            return [
                MachineCharge(it.machine_id, it.dollars, it.traffic_dollars, it.order.name, min(now, it.ended_at))
                for it in self.market.bill(since, until)
            ]

        return await self._ask(read)

    async def rent(self, offer: MachineOffer, order: MachineLaunchSpec) -> str:
        rented = await self._ask(lambda: self.market.rent(offer.offer_id, order, spot=offer.spot))
        return rented.machine_id

    async def destroy(self, machine_id: str) -> None:
        try:
            await self._ask(lambda: self.market.destroy(machine_id))
        except ProviderError as error:
            if str(error) != CallFault.UNKNOWN:
                raise

    async def schedule_shutdown(self, machine_id: str, until: float) -> bool:
        if self._ends:
            await self._ask(lambda: self.market.schedule_shutdown(machine_id, until))
        return self._ends

    async def read_output(self, machine_id: str, lines: int) -> str:
        return "\n".join(await self._ask(lambda: self.market.read_output(machine_id, lines)))

    async def _ask(self, call):
        await self._wait(1.0)
        if self.is_key_revoked:
            raise AccountBlockedError("the key is revoked")
        try:
            found = call()
        except MarketError as error:
            if error.fault in {CallFault.LOST, CallFault.CUT}:
                await self._wait(30.0)
            raise REFUSALS.get(error.fault, ProviderError)(str(error.fault)) from None
        responded_at = self.market.clock()
        await self._wait(1.0)
        self.responded_at = responded_at
        return found

    def _offer(self, host: Host, wish: OfferSearchCriteria) -> MachineOffer:
        price = host.spot_dollars_per_hour if wish.spot else host.dollars_per_hour
        return MachineOffer(
            self.name,
            host.host,
            host.gpu,
            host.gpus,
            host.cores,
            wish.spot,
            price,
            host.host,
            traffic_price=host.traffic_price,
            hardware=host.hardware,
            disk_dollars_per_hour=price * self.market.habits.disk,
        )

    def _machine(self, it: RentedMachine) -> ListedMachine:
        starts = STATUSES[it.state] is MachineStatus.STARTING  # providers list the full price of these
        return ListedMachine(
            provider=self.name,
            machine_id=it.machine_id,
            name=it.order.name,
            status=STATUSES[it.state],
            dollars_per_hour=it.dollars_per_hour if starts else self.market.rate(it),
            started_at=it.made_at,
            spot=it.spot,
            host=it.host.host,
            addresses=it.addresses if it.state is State.RUNNING else {},
            traffic_price=it.host.traffic_price,
            loading_dollars_per_hour=it.dollars_per_hour * self.market.habits.disk,
        )


class RateLimitedAccount(Account):
    """An account with Vast.ai's rate limits, search quota, pages and bulk deletion, in the time of the event loop."""

    def __init__(self, market: Market):
        super().__init__(market, ends=False)
        self._turns = defaultdict(asyncio.Lock)

    async def search_offers(self, wish: OfferSearchCriteria) -> list[MachineOffer]:
        await self._take_turn(vast.OFFERS)
        offers = (await super().search_offers(wish))[: vast.OFFERS_MAX]
        await self._ask(partial(self.market.count_search_rows, len(offers)))
        return offers

    async def list_machines(self) -> list[ListedMachine]:
        machines = await super().list_machines()
        for _ in range(0, len(machines) or 1, vast.PAGE):
            await self._take_turn(vast.MACHINES)
        self.responded_at = self.market.clock()  # of the last page
        return machines

    async def rent(self, offer: MachineOffer, order: MachineLaunchSpec) -> str:
        await self._take_turn(vast.RENT)
        return await super().rent(offer, order)

    async def destroy(self, machine_id: str) -> None:
        await self._take_turn(vast.DESTROY)
        await super().destroy(machine_id)

    async def destroy_many(self, machine_ids: Sequence[str]) -> None:
        for first in range(0, len(machine_ids), vast.DESTROY_BATCH):
            await self._take_turn(vast.DESTROY_MANY)
            await self._ask(partial(self.market.destroy_many, machine_ids[first : first + vast.DESTROY_BATCH]))

    async def _take_turn(self, endpoint) -> None:
        async with self._turns[endpoint]:
            await asyncio.sleep(endpoint.pause_s + 1.0)  # and a second for the response
