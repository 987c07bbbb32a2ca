"""Wraps PySyncObj and corrects its behaviour; only this module touches the private parts of its objects.

PySyncObj runs here without threads, sockets, files or a clock of its own (pysyncobj_patch.py). The private names are
those of version 0.3.17; tests/unit/p2p/consensus/raft/test_pysyncobj_internals.py checks that they exist.
"""

import math
from collections.abc import Callable, Collection
from dataclasses import dataclass

from pysyncobj.config import FAIL_REASON, SyncObjConf
from pysyncobj.node import Node
from pysyncobj.syncobj import SyncObj
from pysyncobj.transport import Transport

from p2p.consensus.raft import pysyncobj_conversion, pysyncobj_patch
from p2p.consensus.raft.effects import RaftRole
from p2p.consensus.raft.election_guards import LogEnd
from p2p.consensus.raft.log_codec import entry_index, entry_term
from p2p.consensus.raft.log_store import RaftStore
from p2p.consensus.raft.messages import TAIL_BYTES_MAX, AppendEntries, RaftMessage
from p2p.consensus.raft.snapshot_serializer import PART_BYTES, SnapshotSerializer
from p2p.consensus.raft.timeouts import RaftTiming
from ringrift_core.errors import InvariantError

COMMANDS_MAX = 128  # commands queued for the next tick; each becomes one entry
# Each process starts its request numbers at a random value below this, so that responses to an earlier process do not
# match.
REQUEST_NUMBERS = 1 << 48
NEVER = math.inf
FOLLOWER = 0  # as in pysyncobj.syncobj._RAFT_STATE
PAYLOADS_TYPE = 0  # as in pysyncobj.syncobj._COMMAND_TYPE
MEMBERSHIP_TYPE = 2
ROLES = (RaftRole.FOLLOWER, RaftRole.CANDIDATE, RaftRole.LEADER)  # by pysyncobj.syncobj._RAFT_STATE
OnOutcome = Callable[[object, int], None]  # result, FAIL_REASON


@dataclass(frozen=True, slots=True)
class SyncObjCallbacks:
    """Callbacks from PySyncObj."""

    send: Callable[[str, RaftMessage], None]
    applied: Callable[[bytes], None]  # called with the command of each committed entry


class SyncObjAdapter(SyncObj):  # type: ignore[misc]  # the library has no types
    """The PySyncObj instance of one voter."""

    def __init__(
        self,
        node: str,
        voters: Collection[str],
        store: RaftStore,
        serializer: SnapshotSerializer,
        timing: RaftTiming,
        callbacks: SyncObjCallbacks,
    ) -> None:
        pysyncobj_patch.require_patched()
        self._SyncObj__raftElectionDeadline: float
        self._callbacks = callbacks
        self._store = store
        self._links = _CallbackTransport(self)
        others = [Node(voter) for voter in sorted(voters) if voter != node]
        conf = _build_syncobj_conf(store, serializer, timing)
        super().__init__(Node(node), others, conf, nodeClass=Node, transport=self._links)

        self._poller = _NullPoller()
        self._SyncObj__needLoadDumpFile = False  # otherwise PySyncObj looks for a dump file
        self._SyncObj__commandsLocalCounter = int(pysyncobj_patch.random_unit() * REQUEST_NUMBERS)
        if store.snapshot is not None:
            self._SyncObj__loadDumpFile(False)  # noqa: FBT003 - clearJournal: keep the entries after the snapshot
            self._check_snapshot_loaded()
            self.load_voters_from_log()

    def set_timeouts(self, timing: RaftTiming) -> None:
        """Change the timeouts, which PySyncObj reads at each use."""
        self.conf.raftMinTimeout = timing.timeout_min_s
        self.conf.raftMaxTimeout = timing.timeout_max_s
        self.conf.leaderFallbackTimeout = timing.fallback_s

    @property
    def role(self) -> RaftRole:
        """The current role of this voter."""
        return ROLES[self._SyncObj__raftState]

    @property
    def leader(self) -> str | None:
        """The leader that this voter follows, or itself while it leads, or None when there is none."""
        leader = self._getLeader()
        return None if leader is None else str(leader.id)

    @property
    def term(self) -> int:
        """The current term."""
        return int(self.raftCurrentTerm)

    @property
    def applied_index(self) -> int:
        """The index of the last applied entry."""
        return int(self.raftLastApplied)

    @property
    def log_end(self) -> LogEnd:
        """The term and index of the last log entry."""
        _, index, term = self._store[-1]
        return LogEnd(term, index)

    @property
    def has_applied_own_term(self) -> bool:
        """Whether an entry of this leader's own term is applied. Before that it must not change the voters."""
        noop_index = self._SyncObj__noopIDx
        return noop_index is not None and self.applied_index >= noop_index

    @property
    def voters(self) -> tuple[str, ...]:
        """The sorted ids of the voters, including this node if it votes."""
        return self._store.voters or tuple(sorted({str(node.id) for node in self.otherNodes | {self.selfNode}}))

    @property
    def disconnected_voters(self) -> tuple[str, ...]:
        """Voters that are not connected."""
        connected = {str(node.id) for node in self._SyncObj__connectedNodes} | {str(self.selfNode.id)}
        return tuple(voter for voter in self.voters if voter not in connected)

    def is_connected(self, peer: str) -> bool:
        """Return whether a peer is connected."""
        return bool(self.isNodeConnected(Node(peer)))

    def mark_connected(self, peer: str) -> None:
        """Report a peer as connected to PySyncObj."""
        self._links._onNodeConnected(Node(peer))  # noqa: SLF001 - for transports to call

    def mark_disconnected(self, peer: str) -> None:
        """Report a peer as disconnected. If it led, the outcome of commands forwarded to it becomes unknown."""
        self._links._onNodeDisconnected(Node(peer))  # noqa: SLF001
        if self.leader == peer:
            self.forget_leader()

    def deliver_message(self, peer: str, message: RaftMessage) -> None:
        """Pass a message from a connected peer to PySyncObj. The caller must filter out those that must not count."""
        self._links._onMessageReceived(Node(peer), pysyncobj_conversion.to_syncobj_message(message))  # noqa: SLF001
        self.load_voters_from_log()

    def strip_known_entries(self, message: AppendEntries) -> AppendEntries:
        """Return the message without the leading entries that this log already has.

        PySyncObj would remove and add again every entry that a leader repeats.
        """
        first_index = entry_index(self._store[0])
        previous_index = message.previous_index
        previous_term = message.previous_term
        known_count = 0
        for _, index, term in message.entries:
            position = index - first_index
            if not 0 <= position < len(self._store) or entry_term(self._store[position]) != term:
                break
            previous_index = index
            previous_term = term
            known_count += 1
        new_entries = message.entries[known_count:]
        return AppendEntries(message.term, message.commit_index, previous_index, previous_term, new_entries)

    def conflicts_with_committed(self, message: AppendEntries) -> bool:
        """Return whether a leader's entry differs from one that is committed here.

        Raft excludes that, unless a voter has forgotten what it had confirmed. Pass the result of
        `strip_known_entries`.
        """
        first_index = entry_index(self._store[0])
        leader_entries = [(message.previous_index, message.previous_term)]
        leader_entries += [(index, term) for _, index, term in message.entries[:1]]
        return not self._store.has_no_snapshot and any(
            first_index <= index <= self.raftCommitIndex and entry_term(self._store[index - first_index]) != term
            for index, term in leader_entries
        )

    def truncates_committed(self, message: AppendEntries) -> bool:
        """Return whether a message would make PySyncObj drop committed entries.

        PySyncObj drops all entries after those of a message. A correct leader sends its whole log, which has every
        committed entry. Pass the result of `strip_known_entries`.
        """
        first_index = entry_index(self._store[0])
        return not self._store.has_no_snapshot and first_index <= message.previous_index < int(self.raftCommitIndex)

    def match_index(self, peer: str) -> int:
        """Return the last entry that a follower has confirmed to this leader."""
        return int(self._SyncObj__raftMatchIndex.get(Node(peer), 0))

    def reset_match_index(self, peer: str, index: int) -> None:
        """Lower the index of the last entry that a follower is known to have."""
        self._SyncObj__raftMatchIndex[Node(peer)] = index

    def step(self) -> None:
        """Run one tick of PySyncObj."""
        self.doTick(0.0)
        self._discard_stale_commands()
        self.load_voters_from_log()

    def submit_command(self, command: bytes, on_outcome: OnOutcome, *, membership: bool = False) -> None:
        """Queue a command, given without its type byte. `on_outcome` is called with its outcome."""
        self._applyCommand(command, on_outcome, MEMBERSHIP_TYPE if membership else PAYLOADS_TYPE)

    def pop_election_deadline(self) -> float | None:
        """Return the election deadline if PySyncObj has set one since the last call, and disable it.

        `RaftNode` decides when to campaign. 0.0 means at once: the leader transfers its leadership to this node.
        """
        deadline = self._SyncObj__raftElectionDeadline
        self._SyncObj__raftElectionDeadline = NEVER
        return None if deadline == NEVER else deadline

    def campaign(self) -> None:
        """Make PySyncObj ask for votes in the next step."""
        self._SyncObj__raftElectionDeadline = -NEVER

    def cancel_incoming_leadership(self) -> None:
        """End a transfer of the leadership to this node, so that the leader's heartbeats count again."""
        self._SyncObj__transferInProgress = False

    def advance_term(self, term: int) -> None:
        """Adopt a higher term and clear the leader, as any message of that term would cause."""
        if term > self.term:
            self._SyncObj__setCurrentTerm(term, None)
            self._SyncObj__setState(FOLLOWER)
            self.forget_leader()

    def forget_leader(self) -> None:
        """Stop following a silent leader. The outcome of commands forwarded to it becomes unknown."""
        self._SyncObj__raftLeader = None
        self._SyncObj__onLeaderChanged()

    def transfer_leadership_to(self, node: str) -> bool:
        """Ask a voter to take over the leadership. Returns False if it is not connected or lacks entries."""
        errors: list[int] = []
        if self.is_connected(node):
            self.transferLeadership(Node(node), lambda _, error: errors.append(error))
        return errors == [FAIL_REASON.SUCCESS]

    def on_snapshot_installed(self) -> None:
        """Mark everything up to a newly installed snapshot as committed.

        Commands that wait for entries that it covers get UNKNOWN_OUTCOME, since PySyncObj did not apply them.
        """
        self._check_snapshot_loaded()
        self._SyncObj__raftCommitIndex = max(self.raftCommitIndex, self.applied_index)
        self._store.setRaftCommitIndex(self._SyncObj__raftCommitIndex)
        waiting = self._SyncObj__commandsWaitingCommit
        for index in [index for index in waiting if index <= self.applied_index]:
            for _, on_outcome in waiting.pop(index):
                on_outcome(None, FAIL_REASON.UNKNOWN_OUTCOME)

    def load_voters_from_log(self) -> None:
        """Use the voters as of the latest log entry, committed or not.

        PySyncObj ignores entries that it has not applied when it starts, and applies membership changes again that
        later entries have undone.
        """
        voters = self._store.voters
        if voters is None:
            return
        others = {Node(voter) for voter in voters} - {self.selfNode}
        if others != self.otherNodes:
            self._SyncObj__updateClusterConfiguration(others)
        for node in others:
            self._SyncObj__lastResponseTime.setdefault(node, pysyncobj_patch.now())

    def _discard_stale_commands(self) -> None:
        """Fail the commands of an earlier term than the last applied entry's: terms never decrease along a log.

        PySyncObj waits until another entry is applied at their index, which may never happen in an idle group.
        """
        waiting = self._SyncObj__commandsWaitingCommit
        applied = self._SyncObj__getEntries(self.applied_index, 1)
        applied_term = entry_term(applied[0]) if applied else 0
        for index in list(waiting):
            for term, on_outcome in waiting.pop(index):
                if term < applied_term:
                    on_outcome(None, FAIL_REASON.DISCARDED)
                else:
                    waiting[index].append((term, on_outcome))

    def _check_snapshot_loaded(self) -> None:
        """Raise InvariantError if PySyncObj failed to load the snapshot, an error that it only logs."""
        base = self._store.snapshot
        if base is None or self.applied_index != entry_index(base.last):
            raise InvariantError("pysyncobj did not load the dump")

    def _SyncObj__doApplyCommand(self, command: bytes) -> None:  # noqa: N802 - takes the place of the library's
        """Pass on the command of a committed entry. Changes of the voters took effect when they entered the log."""
        self._callbacks.applied(command)

    def send_to_peer(self, peer: str, message: dict[str, object]) -> None:
        """Send a message of PySyncObj to a peer."""
        converted = pysyncobj_conversion.from_syncobj_message(message, self.term, self._correct_next_index(message))
        self._callbacks.send(peer, converted)

    def _correct_next_index(self, message: dict[str, object]) -> int:
        """Return the index of the entry that a follower requests next.

        Where the logs differ, this is the first entry that is not committed here; PySyncObj would go back by one entry
        per message.
        """
        next_index = message.get("next_node_idx")
        if not isinstance(next_index, int):
            return 0
        differs = message["reset"] and next_index <= self.log_end.index
        return min(next_index, int(self.raftCommitIndex) + 1) if differs else next_index


class _CallbackTransport(Transport):  # type: ignore[misc]
    def __init__(self, core: SyncObjAdapter) -> None:
        super().__init__(None, None, ())
        self._core = core

    def send(self, node: Node, message: dict[str, object]) -> bool:
        """Send a message to a peer."""
        self._core.send_to_peer(str(node.id), message)
        return True


class _NullPoller:
    """A poller without anything to poll."""

    def poll(self, _timeout: float) -> None:
        """Return at once."""


def _build_syncobj_conf(store: RaftStore, serializer: SnapshotSerializer, timing: RaftTiming) -> SyncObjConf:
    return SyncObjConf(
        autoTick=False,
        commandsQueueSize=COMMANDS_MAX,
        raftMinTimeout=timing.timeout_min_s,
        raftMaxTimeout=timing.timeout_max_s,
        appendEntriesPeriod=timing.period_s,
        leaderFallbackTimeout=timing.fallback_s,
        connectionTimeout=2 * timing.timeout_max_s,
        appendEntriesUseBatch=False,
        # A follower drops all entries after those in a message, so the leader must send the rest of its log at once.
        appendEntriesBatchSizeBytes=TAIL_BYTES_MAX,
        logCompactionMinEntries=1 << 62,  # `RaftNode` starts the compaction
        logCompactionMinTime=NEVER,
        logCompactionBatchSize=PART_BYTES,
        commandsWaitLeader=False,
        dynamicMembershipChange=True,
        journalFile=store,
        fullDumpFile="none",  # never read; PySyncObj requires a name
        serializer=serializer,
        deserializer=serializer,
        useFork=False,
        pollerType="select",
    )
