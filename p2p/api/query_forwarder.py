"""PeerQueryForwarder: forwards a query to the node that has the information, when this one does not.

A request that another node has signed is handled locally, so that queries cannot loop.
"""

from aiohttp import web
from pydantic import BaseModel, ValidationError

from p2p.api.auth_middleware import SENDER
from p2p.consensus.nonvoter.polling_replica import SignedRequestSender
from p2p.transport.client.signed_calls import CallError, CallRefusedError
from p2p.transport.server.error_responses import RequestError

QUERY_TIMEOUT_S = 5.0
RESPONSE_BYTES_MAX = 16 << 20


class PeerQueryForwarder:
    """Sends GET requests to other nodes on behalf of this node's handlers."""

    def __init__(self, node: str, calls: SignedRequestSender) -> None:
        self._node = node
        self._calls = calls

    def should_forward_to(self, request: web.Request, node: str) -> bool:
        """Return whether the request should be forwarded to `node`."""
        return node != self._node and SENDER not in request

    async def fetch_bytes(self, node: str, path: str, timeout_s: float = QUERY_TIMEOUT_S) -> bytes:
        """Send a GET request to a node, and return the body of its response.

        Raises RequestError if the node refuses the request or cannot be reached.
        """
        try:
            return await self._calls.request(node, "GET", path, timeout_s=timeout_s, bytes_max=RESPONSE_BYTES_MAX)
        except CallRefusedError as error:
            raise RequestError(error.message, error.status, code=error.code) from None
        except CallError as error:
            raise RequestError(f"{node} has this information, but cannot be reached: {error}", 503) from None

    async def fetch_record[ResponseT: BaseModel](
        self, node: str, path: str, schema: type[ResponseT], timeout_s: float = QUERY_TIMEOUT_S
    ) -> ResponseT:
        """Like `fetch_bytes`, but parse the response as `schema`."""
        content = await self.fetch_bytes(node, path, timeout_s)
        try:
            return schema.model_validate_json(content)
        except ValidationError:
            raise RequestError(f"{node} sent a response that this version does not understand", 503) from None
