"""One voter whose peers are played by the test, in virtual time."""

import random

from p2p.consensus.raft import pysyncobj_patch
from p2p.consensus.raft.effects import (
    PayloadsCommitted,
    ProposalFailed,
    RaftEffect,
    RaftRole,
    SendToPeer,
    SnapshotInstalled,
    VoterStatus,
)
from p2p.consensus.raft.log_codec import PAYLOADS, LogEntry, pack_msgpack
from p2p.consensus.raft.log_store import RaftStore
from p2p.consensus.raft.messages import (
    AppendEntries,
    PreVote,
    PreVoteResponse,
    RaftMessage,
    RequestVote,
    VoteGranted,
    decode_message,
    encode_message,
)
from p2p.consensus.raft.node import CompactionLimits, RaftNode
from tests.sim.consensus.faulty_files import DiskFaults, FaultyDisk, FaultyFiles


def entry(index: int, term: int, *bodies: bytes) -> LogEntry:
    return PAYLOADS + pack_msgpack(list(bodies or (b"%d" % index,))), index, term


class RaftHarness:
    """The voter `a` of a group of `voters`, founded with version 2."""

    def __init__(self, *voters: str, blank: bool = False, limits: CompactionLimits | None = None) -> None:
        self.now = 100.0
        self.limits = limits
        self.voters = voters or ("a", "b", "c")
        self.disk = FaultyDisk()
        pysyncobj_patch.patch_pysyncobj(lambda: self.now, random.Random(1))
        self.effects: list[RaftEffect] = []
        self.open(found=not blank)

    def open(self, *, found: bool = False) -> None:
        self.store = RaftStore(FaultyFiles(self.disk), random.Random(2).randbytes)
        self.store.open()
        if found:
            self.store.bootstrap_group(2, b"dump", self.voters)
        self.raft = RaftNode("a", self.voters, self.store, limits=self.limits)
        for peer in ("b", "c", "d"):
            self.raft.on_connected(peer)
        self.tick()

    def power_cut(self) -> None:
        """The machine goes off and on again."""
        self.disk.off = True
        self.disk.power_up(DiskFaults())
        self.effects.clear()
        self.open()

    def tick(self, seconds: float = 0.0) -> list[RaftEffect]:
        self.now += seconds
        found = self.raft.tick()
        self.effects += found
        return found

    def receive(self, peer: str, *messages: RaftMessage) -> list[RaftMessage]:
        """What it sends that peer on hearing these."""
        for message in messages:
            self.raft.receive(peer, encode_message(message))
        return [decode_message(it.frame) for it in self.tick() if isinstance(it, SendToPeer) and it.peer == peer]

    def append(self, term: int, previous: tuple[int, int], *entries: LogEntry, commit: int = 3) -> list[RaftMessage]:
        """What it answers the leader `b`."""
        return self.receive("b", AppendEntries(term, commit, *previous, entries))

    def elect(self, *friends: str) -> int:
        """Let it win an election with the votes of these; its term."""
        self.tick(1.6)
        asked = next(it for it in self.sent() if isinstance(it, PreVote))
        for friend in friends:
            self.receive(friend, PreVoteResponse(asked.round, 0, granted=True))
        term = max(it.term for it in self.sent() if isinstance(it, RequestVote))
        for friend in friends:
            self.receive(friend, VoteGranted(term))
        assert self.standing().role is RaftRole.LEADER
        return term

    def sent(self) -> list[RaftMessage]:
        """Everything so far."""
        return [decode_message(it.frame) for it in self.effects if isinstance(it, SendToPeer)]

    def standing(self) -> VoterStatus:
        return [it for it in self.effects if isinstance(it, VoterStatus)][-1]

    @property
    def applied(self) -> list[bytes]:
        """Since the latest dump."""
        bodies: list[bytes] = []
        for it in self.effects:
            if isinstance(it, SnapshotInstalled):
                bodies = []
            if isinstance(it, PayloadsCommitted):
                bodies += it.bodies
        return bodies

    @property
    def refused(self) -> list[ProposalFailed]:
        return [it for it in self.effects if isinstance(it, ProposalFailed)]
