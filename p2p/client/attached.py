"""Keeps track of the node that runs in this process, so that the accessors of `p2p.client` can find it.

It is global, as the documented accessors take no arguments. p2p/node/http_server.py calls `attach` and `detach`.
"""

import threading
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from p2p.transport.client.blocking_http import RequestBody
from p2p.transport.client.errors import NodeRefusal, NodeUnreachable
from ringrift_core.errors import InvalidArgumentError, PreconditionError

if TYPE_CHECKING:
    from managers.pipeline import Pipeline


@dataclass(frozen=True, slots=True)
class InProcessNode:
    """A running node, and the thread of its event loop."""

    pipeline: "Pipeline"
    thread: int

    @property
    def folder(self) -> Path:
        """The node's data folder."""
        return self.pipeline.node.folder.root

    def request(self, method: str, path: str, body: RequestBody = None, timeout_s: float = 15.0) -> bytes:
        """Send a request through the node's Unix socket and return the response, a JSON object.

        PreconditionError on the node's own thread, which must not wait for itself; other errors as `NodeHttp.get`.
        """
        if threading.get_ident() == self.thread:
            raise PreconditionError(
                "this call blocks, and would stall the node that runs on this thread; call it with asyncio.to_thread"
            )
        # Only a process with a node needs these
        from p2p.transport.client.unix_socket import NodeNotRunningError, fetch_blocking  # noqa: PLC0415
        from p2p.transport.server.error_responses import RequestError  # noqa: PLC0415

        try:
            return fetch_blocking(self.folder, method, path, body, timeout_s=timeout_s)
        except NodeNotRunningError as error:
            raise NodeUnreachable(str(error)) from None
        except RequestError as refusal:
            if refusal.status == 400:
                raise InvalidArgumentError(str(refusal)) from None
            raise NodeRefusal(str(refusal), refusal.status, refusal.code) from None


_attached_nodes: list[InProcessNode] = []


def attach(node: "Pipeline") -> None:
    """Register a node of this process; call it on the node's event loop. Accessors use the latest registered node."""
    _attached_nodes.append(InProcessNode(node, threading.get_ident()))


def detach(node: "Pipeline") -> None:
    """Remove a node that has stopped."""
    _attached_nodes[:] = [it for it in _attached_nodes if it.pipeline is not node]


def get_in_process_node() -> InProcessNode | None:
    """The node of this process; None if there is none, and accessors must use HTTP."""
    return _attached_nodes[-1] if _attached_nodes else None


def node_on_this_thread() -> "Pipeline | None":
    """The node whose event loop runs on the calling thread. It cannot respond to a request, but can be read."""
    node = get_in_process_node()
    return node.pipeline if node is not None and node.thread == threading.get_ident() else None
