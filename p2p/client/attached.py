"""Keeps track of the node that runs in this process, so that the accessors of `p2p.client` can find it.

This state is global because the accessors take no arguments. p2p/node/http_server.py calls `attach` and `detach`.
"""

import threading
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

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


_attached_nodes: list[InProcessNode] = []


def attach(node: "Pipeline") -> None:
    """Register a node of this process. Call it on the node's event loop. Accessors use the latest registered node."""
    _attached_nodes.append(InProcessNode(node, threading.get_ident()))


def detach(node: "Pipeline") -> None:
    """Remove a node that has stopped."""
    _attached_nodes[:] = [entry for entry in _attached_nodes if entry.pipeline is not node]


def get_in_process_node() -> InProcessNode | None:
    """Return the node of this process. Returns None if there is none, and accessors must use HTTP."""
    return _attached_nodes[-1] if _attached_nodes else None


def node_on_this_thread() -> "Pipeline | None":
    """Return the node whose event loop runs on the calling thread, if any.

    Such a node cannot respond to a blocking request, but the caller may read it directly.
    """
    node = get_in_process_node()
    return node.pipeline if node is not None and node.thread == threading.get_ident() else None
