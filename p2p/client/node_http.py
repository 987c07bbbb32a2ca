"""NodeHttp: calls the node at a URL. `node_http` chooses the client for the accessors of `p2p.client`.

NodeHttp follows no redirects and uses no proxies, so the token goes only to that node. No message contains the token.
"""

import time
import warnings
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection, RemoteDisconnected
from urllib.parse import quote, urlsplit

from pydantic import BaseModel, ConfigDict

from p2p.client.attached import get_in_process_node, node_on_this_thread
from p2p.transport.client.blocking_http import RequestBody, send_and_open_response
from p2p.transport.client.errors import NodeNotRunningError, NodeUnreachable, describe_connect_error
from p2p.transport.client.node_client import TIMEOUT_S, TOKEN, NodeClient
from p2p.transport.client.unix_socket import SocketClient
from ringrift_core.config.address_parsing import is_loopback_host
from ringrift_core.config.environment import ConfigError, copy_environment, p2p_url, read_secret
from ringrift_core.errors import PreconditionError


class LenientResponseBase(BaseModel):
    """Base class of responses; fields that this version does not know are ignored."""

    model_config = ConfigDict(frozen=True, extra="ignore")


@dataclass(frozen=True)
class NodeHttp(NodeClient):
    """A client for the node at a URL."""

    url: str  # http or https, without a slash at the end
    token: str | None = field(default=None, repr=False)
    timeout_s: float = TIMEOUT_S
    monotonic: Callable[[], float] = field(default=time.monotonic, repr=False)
    url_advice: str = "set RINGRIFT_P2P_URL to its address"  # advice in errors if no node is at the URL

    def __post_init__(self) -> None:
        """Raise ConfigError for a token that cannot be sent in a header."""
        token = self.token
        if token is not None and (not token.isascii() or not token.isprintable() or " " in token):
            raise ConfigError(f"{TOKEN} is not a valid token; set it to the node's token, on a single line")

    @property
    def cleartext_token_warning(self) -> str:
        """A warning if the token is sent unencrypted over a network, else ""."""
        parts = urlsplit(self.url)
        if self.token is None or parts.scheme == "https" or is_loopback_host(parts.hostname or ""):
            return ""
        return (
            f"{TOKEN} is sent to {self.url} unencrypted, so anyone on the network path can read it; use https, or "
            "a tunnel"
        )

    @property
    def label(self) -> str:
        """What messages call the node."""
        return self.url

    @contextmanager
    def _open_response(
        self, method: str, path: str, timeout_s: float, body: RequestBody, headers: Mapping[str, str]
    ) -> Iterator[HTTPResponse]:
        parts = urlsplit(self.url)
        connection_class = HTTPSConnection if parts.scheme == "https" else HTTPConnection
        try:
            connection = connection_class(parts.netloc, timeout=timeout_s)
            with send_and_open_response(connection, method, f"{parts.path}{path}", body, headers) as response:
                yield response
        except (OSError, HTTPException, ValueError) as error:
            reason = describe_connect_error(error)
            if isinstance(error, RemoteDisconnected) and parts.scheme == "http":
                reason = "it closed the connection; it may expect https"
            error_class = NodeNotRunningError if isinstance(error, ConnectionRefusedError) else NodeUnreachable
            raise error_class(
                f"no node is responding at {self.url} ({reason}); "
                f"start one with `ringrift run-node`, or {self.url_advice}"
            ) from error

    def _describe_missing_route(self, path: str) -> str:
        prefix = urlsplit(self.url).path
        if prefix:
            return f"the node has no route {prefix}{path}: remove {prefix} from its URL"
        return super()._describe_missing_route(path)

    def _describe_foreign_response(self, status: int) -> str:
        return (
            f"what answers at {self.url} is not a RingRift node, or a proxy in front of it answered "
            f"(status {status}); {self.url_advice}"
        )


class InProcessNodeHttp(SocketClient):
    """A client for the node that runs in this process."""

    def request(self, method: str, path: str, body: RequestBody = None, *, ok_statuses: tuple[int, ...] = ()) -> bytes:
        """Send a request. Raises PreconditionError on the node's own thread, which must not wait for itself."""
        if get_in_process_node() is None:
            raise NodeNotRunningError("the node in this process has stopped")
        if node_on_this_thread() is not None:
            raise PreconditionError(
                "this call blocks, and would stall the node that runs on this thread; call it with asyncio.to_thread"
            )
        return super().request(method, path, body, ok_statuses=ok_statuses)


def node_http() -> NodeClient:
    """Return a client for the node of this process or, if there is none, for the node at `p2p_url()`."""
    node = get_in_process_node()
    if node is not None:
        return InProcessNodeHttp(node.folder)
    http = NodeHttp(p2p_url(), read_secret(TOKEN, copy_environment()))
    if http.cleartext_token_warning:
        warnings.warn(http.cleartext_token_warning, stacklevel=3)
    return http


def quote_path_segment(text: str) -> str:
    """Escape a string as one segment of a URL's path."""
    return quote(text, safe="")
