"""RelayChain: chooses each node's source for a file that many nodes need at the same time. Pure.

The nodes form a chain that begins at a node that has the file. Each forwards every chunk while it is still fetching the
rest. So each node sends the file once, and the last node lags behind the first only by the time that one chunk takes
along the chain. With more nodes than chunks, that lag would exceed the time to send a second copy. Each node then sends
to two others, and the chain becomes a binary tree.
"""

from collections.abc import Collection, Iterator, Sequence

CHAIN_MAX = 200  # nodes; over the internet, the end of a longer chain would give up before its first chunk arrives
DEFAULT_MBIT = 100  # speed assumed of nodes that do not know how fast they can send


class RelayChain:
    """The nodes that fetch one file, with slow senders last."""

    def __init__(self, chunks: int) -> None:
        """Start an empty chain. `chunks` is the number of chunks of the file."""
        self._chunks = chunks
        self._senders: list[str] = []
        self._speeds: dict[str, int] = {}  # the logarithm of each sender's speed, so that only large differences count
        self._others: list[str] = []  # nodes that cannot send
        self._reported: set[tuple[str, str]] = set()  # pairs of a reporting node and the node that failed it

    def assign_parent(
        self, node: str, sources: Sequence[str], lost: Collection[str] = (), mbit: int = DEFAULT_MBIT
    ) -> str | None:
        """Return the node from which `node` should fetch the file, or None if all are lost.

        `sources` has at least one node with the whole file. `lost` has the nodes that failed to send to `node`; they
        are removed from the chain until their next request. `mbit` is the upload speed of `node`, or 0 if it cannot
        send.
        """
        for other in lost:
            if (node, other) not in self._reported and (other in self._speeds or other in self._others):
                self._reported.add((node, other))
                self._remove_node(other)
        if node not in self._speeds and node not in self._others:
            self._add_node(node, mbit)
        return next((parent for parent in (*self._upstream_nodes(node), *sources) if parent not in lost), None)

    def _add_node(self, node: str, mbit: int) -> None:
        if mbit == 0:
            self._others.append(node)
            return
        # Socket buffers inflate the speed of a node that forwards, so only low speeds are reliable. Each node that
        # overtakes others costs its parent a second copy, because their downloads have already begun.
        speed = min(mbit, DEFAULT_MBIT).bit_length()
        position = sum(self._speeds[sender] >= speed for sender in self._senders)
        self._senders.insert(position, node)
        self._speeds[node] = speed

    def _remove_node(self, node: str) -> None:
        if node in self._others:
            self._others.remove(node)
        if self._speeds.pop(node, None) is not None:
            self._senders.remove(node)

    def _upstream_nodes(self, node: str) -> Iterator[str]:
        """Yield the node's parent, then that parent's parent, and so on."""
        if node in self._speeds:
            position = self._senders.index(node)
        elif self._senders:
            # Spread the nodes that cannot send over the senders, starting at the end, where the fewest wait behind.
            position = len(self._senders) - 1 - self._others.index(node) % len(self._senders)
            yield self._senders[position]
        else:
            return
        is_chain = len(self._senders) <= min(CHAIN_MAX, self._chunks)
        while position:
            position = position - 1 if is_chain else (position - 1) // 2
            yield self._senders[position]
