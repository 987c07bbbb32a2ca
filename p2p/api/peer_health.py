"""Checks the health of another node by its `/health`, which needs no credential."""

import ssl
from collections.abc import Callable

import aiohttp
from pydantic import ValidationError

from managers.cluster.health_check_orchestrator import ProbeError
from managers.runtime.health import Health
from p2p.transport.client.failure_reasons import describe_request_error
from p2p.transport.client.http_client import HttpClient
from p2p.transport.tls.key_pins import FindPin, no_pin

RESPONSE_BYTES_MAX = 64 << 10
FAILING = 503  # the status of `/health` if a node is failing; the response has a body too


class HttpNodeProbe:
    """Requests the health of other nodes, over a new connection each time."""

    def __init__(
        self, address_of: Callable[[str], str | None], tls: ssl.SSLContext | None = None, find_pin: FindPin = no_pin
    ) -> None:
        """Create a probe.

        `address_of` returns a node's HOST:PORT, or None if it is unknown. With `tls`, nodes are probed over https.
        """
        self._address_of = address_of
        self._tls = tls
        self._find_pin = find_pin

    async def health(self, node: str, timeout_s: float) -> Health:
        """Return the health that a node reports.

        Raises ProbeError if it cannot be reached or gives no valid response in time.
        """
        address = self._address_of(node)
        if address is None:
            raise ProbeError(f"the address of {node} is not known")

        url = f"{'http' if self._tls is None else 'https'}://{address}/health"
        limits = aiohttp.ClientTimeout(total=timeout_s)
        try:
            async with HttpClient(self._tls) as http:
                response = await http.request(
                    "GET", address, "/health", limits=limits, bytes_max=RESPONSE_BYTES_MAX, pin=self._find_pin(node)
                )
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise ProbeError(f"{url} {describe_request_error(error, timeout_s)}") from error

        if response.status not in {200, FAILING}:
            raise ProbeError(f"{url} responded with status {response.status}")
        try:
            return Health.model_validate_json(response.content, extra="ignore")
        except ValidationError:
            raise ProbeError(f"{url} sent a response that this version does not understand") from None
