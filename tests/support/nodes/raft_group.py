"""Voters with real raft processes on loopback, all control sides in one event loop."""

import asyncio
import os
import signal
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from functools import partial
from pathlib import Path

from managers.log.base import Listener
from p2p.auth.node_key import NodeKey, encode_key_file
from p2p.consensus.process.pipe_messages import RaftPeer
from p2p.consensus.voter_replica import RaftConsensus, VoterConfig
from tests.support.nodes.standalone_voter import StandaloneVoter
from tests.support.system import waiting
from tests.support.system.ports import free_ports
from tests.support.system.waiting import DEADLINE_S

State = tuple[bytes, ...]
WAIT_S = DEADLINE_S
CLUSTER = "c-1"


class HistoryMachine:
    """The state is every body; the result is how many came before."""

    def initial(self) -> State:
        """Nothing."""
        return ()

    def apply(self, state: State, body: bytes) -> tuple[State, int]:
        """One more."""
        return (*state, body), len(state)

    def dump(self, state: State) -> bytes:
        """All of them."""
        return b"\n".join(state)

    def load(self, content: bytes) -> State:
        """The reverse."""
        return tuple(content.split(b"\n")) if content else ()


Consensus = RaftConsensus[State, int]


class RaftGroup:
    """The voters of a test; they outlive their control sides only on the disk."""

    def __init__(self, folder: Path, nodes: Iterable[str]) -> None:
        self.folder = folder
        self.nodes = tuple(nodes)
        self.ports = dict(zip(self.nodes, free_ports(len(self.nodes)), strict=True))
        self.dialled = dict(self.ports)  # where others dial; a relay may stand there
        self.keys = {node: os.urandom(32) for node in self.nodes}
        self.voters: dict[str, Consensus] = {}
        for node, private in self.keys.items():
            path = self.key_path(node)
            path.write_bytes(encode_key_file(private))
            path.chmod(0o600)

    def key_path(self, node: str) -> Path:
        """Where a node's key is."""
        return self.folder / f"{node}.key"

    @contextmanager
    def wrong_key(self, node: str) -> Iterator[None]:
        """A node comes with another key than the one that the others know."""
        path = self.key_path(node)
        right = path.read_bytes()
        path.write_bytes(encode_key_file(os.urandom(32)))
        yield
        path.write_bytes(right)

    def peers(self) -> tuple[RaftPeer, ...]:
        """All of them, for each other."""
        return tuple(
            RaftPeer(node, (f"127.0.0.1:{self.dialled[node]}",), NodeKey(private).public)
            for node, private in self.keys.items()
        )

    def consensus(
        self,
        node: str,
        voters: Iterable[str],
        base: tuple[int, bytes] | None = None,
        read_back: Listener[State, int] | None = None,
    ) -> Consensus:
        """One voter's control side, not entered yet."""
        store, key = self.folder / node / "raft", self.key_path(node)
        voter = VoterConfig(CLUSTER, node, key, store, tuple(voters))
        made = None if base is None else (base[0], partial(bytes, base[1]))
        served = StandaloneVoter(HistoryMachine(), voter, base=made, read_back=read_back)
        served.port = self.ports[node]
        served.set_peers(self.peers())
        self.voters[node] = served
        return served

    async def leader(self, among: Iterable[str] | None = None) -> str:
        """The voter that all of some nodes follow, in one term."""
        names = sorted(self.voters if among is None else among)

        def followed() -> set[tuple[str | None, int]]:
            stands = [self.voters[node].voter_status for node in names]
            return {("", 0) if it is None else (it.leader, it.term) for it in stands}

        await until(lambda: len(followed()) == 1 and all(leader for leader, _ in followed()))
        return str(followed().pop()[0])

    def pid(self, node: str) -> int:
        """Of its raft process."""
        pid = self.voters[node].raft_process_pid
        assert pid is not None
        return pid

    def kill(self, node: str) -> None:
        """End its raft process as a power cut would, but for the disk."""
        os.kill(self.pid(node), signal.SIGKILL)


@asynccontextmanager
async def running_voters(group: RaftGroup, *, base: tuple[int, bytes] | None = (0, b"")) -> AsyncIterator[RaftGroup]:
    """All nodes of a group as its voters."""
    group.voters.clear()
    async with AsyncExitStack() as stack:
        await asyncio.gather(
            *(stack.enter_async_context(group.consensus(node, group.nodes, base)) for node in group.nodes)
        )
        yield group


until = partial(waiting.until, limit_s=WAIT_S)


async def await_same_state(group: RaftGroup, nodes: Iterable[str] | None = None) -> State:
    """The state of all of them, once it is the same."""
    names = list(group.voters if nodes is None else nodes)
    await until(lambda: len({group.voters[node].version for node in names}) == 1)
    states = {group.voters[node].state for node in names}
    assert len(states) == 1, states
    return states.pop()
