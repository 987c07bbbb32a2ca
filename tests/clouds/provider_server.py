"""What the HTTP servers before a market have in common: keys, faults, limits on calls, addresses of machines."""

from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from email.utils import formatdate
from typing import Self

from aiohttp import web
from aiohttp.test_utils import TestServer, get_port_socket

from managers.rental.provider import MachineLaunchSpec
from tests.clouds.market import CallFault, Market, MarketError, RentedMachine, State

KEY = "account-key-0123456789"
Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class ProviderServer:
    """`async with VastServer(market, clock) as server`, then `server.url`; it listens on loopback, or at `address`.

    `open_socket` opens the listening socket, for an address that is not of this machine.
    """

    PREFIX = ""  # of the URL that clients are given
    PUBLIC_ROUTES: tuple[str, ...] = ()  # they stand for another server, which must not get the key
    address = "127.0.0.1"
    open_socket = staticmethod(get_port_socket)

    def __init__(self, market: Market, clock: Callable[[], float], pause_s: float = 0.0):
        """`pause_s`: the least time between two calls of an endpoint; 0: calls may come at any time."""
        self.market = market
        self.clock = clock
        self.pause_s = pause_s
        self.odd_responses: deque[Callable[[], web.Response]] = deque()  # answers to the next calls, whatever they ask
        self.calls: list[str] = []  # method and path of every call
        self.forbidden_hosts: set[str] = set()  # offered, but refused when they are ordered
        self.account_key = KEY  # tests revoke the key by changing this
        self._latest: dict[str, float] = {}

    async def __aenter__(self) -> Self:
        app = web.Application()
        app.on_response_prepare.append(self._add_date)
        for route, handler in self.routes().items():
            method, path = route.split()
            app.router.add_route(
                method, path, handler if route in self.PUBLIC_ROUTES else self._guarded(route, handler)
            )
        self._server = TestServer(app, host=self.address, socket_factory=self.open_socket)
        await self._server.start_server()
        self.url = f"http://{self.address}:{self._server.port}{self.PREFIX}"
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._server.close()

    async def _add_date(self, _: web.Request, response: web.StreamResponse) -> None:
        response.headers["Date"] = formatdate(self.market.clock(), usegmt=True)

    def _guarded(self, route: str, handler: Handler) -> Handler:
        async def guarded(request: web.Request) -> web.StreamResponse:
            self.calls.append(f"{request.method} {request.path}")
            if self.odd_responses:
                return self.odd_responses.popleft()()
            if "User-Agent" not in request.headers:  # as users report of Runpod
                return web.Response(status=403)
            machine, key = request.match_info.get("machine", ""), request.headers.get("Authorization", "")
            if key != f"Bearer {self.account_key}" and not (machine and key == f"Bearer {own_key(machine)}"):
                return self.refusal(CallFault.CLOSED, "")
            latest, self._latest[route] = self._latest.get(route, -self.pause_s), self.clock()
            if self.clock() - latest < self.pause_s:
                return self.refusal(CallFault.BUSY, "")
            try:
                return await handler(request)
            except MarketError as error:
                if error.fault in {CallFault.CUT, CallFault.LOST}:
                    request.transport.abort()
                return self.refusal(error.fault, error.machine_id)

        return guarded

    def routes(self) -> Mapping[str, Handler]:
        """The handlers, by method and path."""
        raise NotImplementedError

    def refusal(self, fault: CallFault, machine_id: str) -> web.Response:
        """How the provider words a fault."""
        raise NotImplementedError

    def existing(self, request: web.Request) -> RentedMachine | None:
        """The machine in the path."""
        found = (it for it in self.market.existing() if it.machine_id == request.match_info["machine"])
        return next(found, None)


def own_key(machine_id: str) -> str:
    """The key that a provider puts into the container of a machine, for calls about this machine only."""
    return f"machine-key-{machine_id}-0123456789"


def doors(machine: RentedMachine) -> dict[int, tuple[str, int]]:
    """Outer addresses and ports by inner port, while the container runs."""
    if machine.state is not State.RUNNING:
        return {}
    made_up = {port: f"127.0.0.1:{port + int(machine.machine_id)}" for port in machine.order.ports}
    split = {port: address.rpartition(":") for port, address in (machine.addresses or made_up).items()}
    return {port: (host, int(number)) for port, (host, _, number) in split.items()}


def order_of(name: str, image: str, start: str, environment: Mapping[str, str], ports: list[int], disk_gb: int):
    """The order in a request."""
    return MachineLaunchSpec(name, image, start, tuple(ports), dict(environment), disk_gb)
