"""Polls the status of the nodes of a local cluster over HTTP; responses are bounded in time and size."""

import asyncio

import aiohttp
from pydantic import ValidationError

from managers.report.status_records import NodeStatus
from p2p.local_cluster.launch_plan import NodeLaunchPlan
from p2p.transport.client.failure_reasons import describe_client_error
from p2p.transport.client.http_client import BodyTooLargeError, HttpClient

POLL_S = 1.0
POLL_S_PER_GAME = 0.4  # a status costs more with every game, and nodes build it on the cores that learn
TIMEOUT_S = 2.0
LIMITS = aiohttp.ClientTimeout(total=TIMEOUT_S)
RESPONSE_BYTES_MAX = 1 << 20


class StatusPoller:
    """Polls one node and keeps its latest status."""

    def __init__(self, plan: NodeLaunchPlan, http: HttpClient) -> None:
        self._address = plan.address
        self._name = plan.name
        self._http = http
        self.status: NodeStatus | None = None
        self.silence_reason = "not asked yet"

    def interval_s(self) -> float:
        """Return the time between two polls."""
        games = 0 if self.status is None else len(self.status.games)
        return max(POLL_S, POLL_S_PER_GAME * games)

    async def poll(self) -> None:
        """Poll the node; a missing or bad response is recorded in `silence_reason` and raises nothing."""
        try:
            async with asyncio.timeout(TIMEOUT_S):
                status = NodeStatus.model_validate_json(await self._fetch_status())
        except TimeoutError:
            self.clear_status(f"no answer in {TIMEOUT_S:g} s")
        except (aiohttp.ClientError, OSError) as error:
            self.clear_status(f"is not responding ({describe_client_error(error)})")
        except ValueError as error:  # includes ValidationError
            kind = "of another version" if isinstance(error, ValidationError) else str(error)
            self.clear_status(f"its response is unusable ({kind})")
        else:
            self.status = status
            self.silence_reason = ""
            if status.node_id != self._name:
                self.clear_status(f"a different node ({status.node_id}) is responding at this address")

    def clear_status(self, reason: str) -> None:
        """Drop the status, and record why the node has none."""
        self.status = None
        self.silence_reason = reason

    async def _fetch_status(self) -> bytes:
        try:
            response = await self._http.request(
                "GET", self._address, "/status", limits=LIMITS, bytes_max=RESPONSE_BYTES_MAX
            )
        except BodyTooLargeError:
            raise ValueError(f"more than {RESPONSE_BYTES_MAX >> 20} MiB") from None
        if response.status != 200:
            raise ValueError(f"status {response.status}")
        return response.content
