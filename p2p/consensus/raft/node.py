"""One Raft voter: PySyncObj without threads, sockets, files or a clock (pysyncobj_adapter.py), driven by `tick`.

Calls from outside change memory only. `tick` lets PySyncObj work, makes all changes durable with one fsync, and only
then returns the effects: frames to send, committed payloads, failed proposals. Call `patch_pysyncobj` before creating a
voter. See docs/design/consensus.md.
"""

from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, replace

from pysyncobj.config import FAIL_REASON

from p2p.consensus.raft import effects, messages, pysyncobj_patch
from p2p.consensus.raft.effects import DivergenceKind, RaftEffect, RaftRole, SendToPeer, VoterStatus
from p2p.consensus.raft.election_guards import LogEnd, PreVoteTracker, StartupVoteHold
from p2p.consensus.raft.heartbeat_pacer import HeartbeatPacer
from p2p.consensus.raft.log_codec import decode_payloads, entry_index, pack_msgpack
from p2p.consensus.raft.log_store import RaftStore
from p2p.consensus.raft.proposal_batcher import ProposalBatcher
from p2p.consensus.raft.pysyncobj_adapter import SyncObjAdapter, SyncObjCallbacks
from p2p.consensus.raft.snapshot_serializer import SnapshotSerializer
from p2p.consensus.raft.timeouts import LAN, RaftTiming
from ringrift_core.errors import PreconditionError, RulesError

ROUNDS = 1 << 48  # the first pre-vote round of a process is random below this
FORWARDED_BYTES_MAX = 8 << 20  # size limit of the commands that other voters may forward per tick
# A longer log accepts no new payloads: a follower must get all of it in one message.
JOURNAL_BYTES_MAX = messages.TAIL_BYTES_MAX - (24 << 20)
# Without a leader for this long, a voter that should not lead is elected anyway: perhaps only it has all entries.
LAST_RESORT_S = 10.0
RESYNC_INDEX = 1  # a follower requests this index to get a snapshot, because a leader's log always begins later
FULL = "the Raft log is full because the control process has not sent a state snapshot; check that process's log"


@dataclass(frozen=True, slots=True)
class CompactionLimits:
    """When to request a new snapshot: after this many entries, or bytes of entries, since the last one."""

    compact_entries: int = 10_000
    compact_bytes: int = 16 << 20


class RaftNode:
    """One voter. Calls change memory only; their effects appear after the next `tick` has made them durable."""

    def __init__(
        self,
        node: str,
        voters: Collection[str],
        store: RaftStore,
        timing: RaftTiming = LAN,
        limits: CompactionLimits | None = None,
    ) -> None:
        """Create a voter from its store.

        `store` must be open. `voters` includes this node and is ignored when the store already has the voters.
        """
        self._node = node
        self._store = store
        self._timing = timing
        self._limits = limits or CompactionLimits()

        self._effects: list[RaftEffect] = []
        self._payloads: list[bytes] = []  # applied since the last `PayloadsCommitted` effect
        self._version = 0
        self._applied_entries = 0  # entries applied since the last snapshot
        self._applied_bytes = 0  # the size of those entries
        self._granted: set[str] = set()  # voters that voted for this node in `_granted_term`
        self._granted_term = 0
        self._forwarded_bytes = 0  # bytes of commands forwarded by other voters since the last tick
        self._log_matched = False  # whether the leader's message that is being processed matched this log
        self._is_changing_voters = False  # a change of the voters waits for the next tick
        self._needs_replay = False
        self._status: VoterStatus | None = None

        self._proposals = ProposalBatcher(self._effects.append, self._explain_no_leader)
        self._heartbeats = HeartbeatPacer(timing.idle_s)
        self._snapshots = SnapshotSerializer(store, lambda: self._version, self._request_snapshot)
        callbacks = SyncObjCallbacks(self._send, self._on_entry_committed)
        self._core = SyncObjAdapter(node, voters, store, self._snapshots, timing, callbacks)

        now = pysyncobj_patch.now()
        self._election = PreVoteTracker(node, int(pysyncobj_patch.random_unit() * ROUNDS), now, timing.leader_lease_s)
        deadline = self._core.pop_election_deadline()
        is_only_voter = self._core.voters == (node,)  # it need not wait for a leader
        self._election_deadline = now if deadline is None or is_only_voter else deadline
        self._leadership_offered = False  # the leader is transferring the leadership to this node
        self.may_lead = True  # if False, it hands its leadership over, and is elected only as a last resort
        self._offers = 0  # counts the transfers of the leadership, so that each tries another voter first
        self._offer_due = now  # when to try the next transfer, while this node should not lead
        self._needs_resync = False  # the next leader's snapshot is to replace the log and the state here
        self._vote_hold = StartupVoteHold(node, self._core.term, pysyncobj_patch.now)
        if store.is_new:
            self._vote_hold.release()
        if store.snapshot is not None:
            self._emit_snapshot_installed(rolls_back=store.must_not_vote)

    def set_timeouts(self, timing: RaftTiming) -> None:
        """Use other timeouts from the next deadline on. Heartbeats keep their pace."""
        self._timing = timing
        self._election.timeout_s = timing.leader_lease_s
        self._core.set_timeouts(timing)

    def on_connected(self, peer: str) -> None:
        """Register a connection to a peer."""
        self._heartbeats.add_follower(peer)
        self._core.mark_connected(peer)
        if self._vote_hold.is_active and not self._store.must_not_vote:  # the peer has probably just started too
            end = self._core.log_end
            # Round 0 is not a real pre-vote. It only tells the peer where this log ends.
            self._send(peer, messages.PreVote(round=0, last_index=end.index, last_term=end.term))

    def on_disconnected(self, peer: str) -> None:
        """Register the loss of the connection to a peer."""
        self._heartbeats.remove_follower(peer)
        self._snapshots.reset_transfer(peer)
        self._core.mark_disconnected(peer)

    def receive(self, peer: str, frame: bytes) -> None:
        """Process a frame from a connected peer.

        Raises InvalidMessageError for an invalid frame, after which the caller should drop the connection.
        """
        if not self._core.is_connected(peer):
            return
        message = messages.decode_message(frame)
        match message:
            case messages.PreVote():
                self._handle_pre_vote(peer, message)
            case messages.PreVoteResponse():
                if peer in self._core.voters:
                    self._election.handle_response(peer, message)
            case messages.AppendEntries() | messages.InstallSnapshot():
                self._handle_leader_message(peer, message)
            case messages.IdleHeartbeat(term, commit_index, previous_index, previous_term):
                heartbeat = messages.AppendEntries(term, commit_index, previous_index, previous_term, entries=())
                self._handle_leader_message(peer, heartbeat)
                self._relay_leader_alive(peer, term)
            case messages.LeaderAliveRelay(term):
                self._handle_leader_alive(peer, term)
            case messages.AppendResponse():
                self._handle_append_response(peer, message)
            case messages.ForwardedCommand():
                self._handle_forwarded_command(peer, message)
            case messages.ForwardResponse():
                self._deliver_to_syncobj(peer, message)
            case _ if not self._store.must_not_vote and self._should_pass_to_syncobj(peer, message):
                self._deliver_to_syncobj(peer, message)

    def propose(self, number: int, payload: bytes) -> None:
        """Queue a payload for the log.

        Raises InvalidArgumentError when it is larger than PAYLOAD_BYTES_MAX.
        """
        self._proposals.add(number, payload)

    def add_voter(self, node: str) -> None:
        """Make a connected node a voter.

        Raises PreconditionError if this node does not lead or a change is pending.
        """
        self._check_can_change_voters()
        if node in self._core.voters:
            raise PreconditionError(f"{node} is already a voter")
        if not self._core.is_connected(node):
            raise PreconditionError(f"{node} is not connected, so it cannot become a voter")
        self._submit_voter_change("add", node)

    def remove_voter(self, node: str) -> None:
        """Remove a node from the voters.

        Raises PreconditionError as in `add_voter`.
        """
        self._check_can_change_voters()
        if node not in self._core.voters:
            raise PreconditionError(f"{node} is not a voter")
        if node == self._node:
            raise PreconditionError("the leader cannot remove itself; transfer the leadership first")
        self._submit_voter_change("rem", node)

    def transfer_leadership(self, node: str | None) -> None:
        """Ask a voter to take over the leadership. A voter that should not lead ignores the request.

        If `node` is None, each call tries a different voter first. Raises PreconditionError if this node does not lead,
        or if no voter can take over now.
        """
        if self._core.role is not RaftRole.LEADER:
            raise PreconditionError("only the leader can transfer leadership")

        others = [voter for voter in self._core.voters if voter != self._node]
        first = self._offers % max(1, len(others))
        candidates = [*others[first:], *others[:first]] if node is None else [node]
        if not any(self._core.transfer_leadership_to(candidate) for candidate in candidates):
            raise PreconditionError("no eligible voter is connected and up to date; try again")
        self._offers += 1

    def resync_from_leader(self) -> None:
        """Replace the log and the state with the leader's. If this node leads, it first hands the leadership over."""
        self._needs_resync = True
        with suppress(RulesError):  # this node is not the leader, or no other voter can take over
            self.transfer_leadership(None)

    def provide_snapshot(self, version: int, content: bytes | None) -> None:
        """Deliver the snapshot that `SnapshotRequested` asked for. Other versions are ignored.

        Pass None if that state is gone, and a later one will be requested. Raises PreconditionError if the snapshot is
        too large.
        """
        self._snapshots.provide_snapshot(version, content)

    def tick_with_full_replay(self) -> list[RaftEffect]:
        """Like `tick`, but `SnapshotInstalled` and `PayloadsCommitted` rebuild the whole applied state."""
        self._needs_replay = True
        return self.tick()

    @property
    def next_tick_in_s(self) -> float:
        """How long the next tick can wait if nothing arrives. It is 0 unless this voter follows a leader."""
        if self._core.role is not RaftRole.FOLLOWER or self._core.leader is None or self._leadership_offered:
            return 0.0
        return max(0.0, self._election_deadline - pysyncobj_patch.now())

    def tick(self) -> list[RaftEffect]:
        """Advance the protocol and return the effects. After a StorageError this object must be replaced."""
        if self._store.size_bytes > JOURNAL_BYTES_MAX:
            self._proposals.reject_queued(FULL)
        self._proposals.submit_batches(lambda command, on_outcome: self._core.submit_command(command[1:], on_outcome))
        self._tick_election()
        if self._is_snapshot_due():
            self._core.forceLogCompaction()
        self._tick_syncobj()
        if len(self._core.voters) == 1 and self._core.role is RaftRole.LEADER:
            self._tick_syncobj()  # a single voter needs no responses: commit at once; `sync` below makes it durable

        self._is_changing_voters = False
        self._forwarded_bytes = 0
        self._emit_committed()
        self._emit_status()
        self._store.sync()
        return self._drain_effects()

    def _is_snapshot_due(self) -> bool:
        limits = self._limits
        is_due = self._applied_entries >= limits.compact_entries or self._applied_bytes >= limits.compact_bytes
        return is_due and not self._snapshots.is_serializing

    def _tick_syncobj(self) -> None:
        was_leader = self._core.role is RaftRole.LEADER
        self._core.step()
        self._adopt_syncobj_deadline()
        if was_leader and self._core.role is not RaftRole.LEADER:
            self._election_deadline = self._random_election_deadline()

    def _handle_leader_message(self, peer: str, message: messages.AppendEntries | messages.InstallSnapshot) -> None:
        """Process a message of a leader.

        Any sender is accepted: a leader was elected by a majority, which may include voters that this node has not
        learned about yet.
        """
        core = self._core
        if message.term < core.term:  # PySyncObj would not respond, so the outdated leader would never step down
            self._send(peer, messages.AppendResponse(core.term, core.log_end.index + 1, reset=False, success=False))
            return

        self._log_matched = False
        if isinstance(message, messages.AppendEntries):
            message = core.strip_known_entries(message)
            if self._needs_resync or core.conflicts_with_committed(message):
                self._request_resync(peer, message.term)
                return
            if core.truncates_committed(message):
                self._effects.append(effects.VoterDiverged(self._node, DivergenceKind.REFUSED_TRUNCATION))
                return

        self._deliver_to_syncobj(peer, message)
        if self._log_matched and isinstance(message, messages.AppendEntries):
            # A leader sends its whole log, so every acknowledged entry is here now.
            self._vote_hold.release()
            if self._store.must_not_vote:
                self._store.set_must_not_vote(must_not_vote=False)
        if core.leader == peer and message.term == core.term:
            self._election.record_leader_contact(pysyncobj_patch.now())

        if self._snapshots.installed:
            self._snapshots.installed = False
            self._needs_resync = False
            core.on_snapshot_installed()
            self._emit_snapshot_installed(rolls_back=True)
        elif isinstance(message, messages.InstallSnapshot):
            self._send(peer, messages.AppendResponse(core.term, core.log_end.index + 1, reset=False, success=False))

    def _request_resync(self, leader: str, term: int) -> None:
        """Request the leader's snapshot, because the log or the state here is not that of the group."""
        if not self._store.must_not_vote:
            self._store.set_must_not_vote(must_not_vote=True)
            self._effects.append(effects.VoterDiverged(self._node, DivergenceKind.OVERRULED))
        self._core.advance_term(term)
        self._send(leader, messages.AppendResponse(term, RESYNC_INDEX, reset=True, success=False))

    def _relay_leader_alive(self, leader: str, term: int) -> None:
        if self._core.leader == leader and self._core.term == term:
            for voter in self._core.voters:
                if voter not in {self._node, leader}:
                    self._send(voter, messages.LeaderAliveRelay(term))

    def _handle_leader_alive(self, peer: str, term: int) -> None:
        """Put off the next election, as a heartbeat would, unless this voter does not know or reach the leader."""
        if term == self._core.term and self._core.leader not in {None, peer, self._node}:
            self._election.record_leader_contact(pysyncobj_patch.now())
            self._election_deadline = self._random_election_deadline()

    def _deliver_to_syncobj(self, peer: str, message: messages.RaftMessage) -> None:
        try:
            self._core.deliver_message(peer, message)
        except ValueError as error:
            raise messages.InvalidMessageError(f"an invalid dump: {error}") from error
        finally:
            self._adopt_syncobj_deadline()

    def _handle_forwarded_command(self, peer: str, message: messages.ForwardedCommand) -> None:
        """Queue another voter's command, or refuse it.

        A refusal must be sent, because the sender waits for a response until its leader changes.
        """
        if peer not in self._core.voters:
            self._send(peer, messages.ForwardResponse(message.number, FAIL_REASON.REQUEST_DENIED, index=0, term=0))
            return
        self._forwarded_bytes += len(message.command)
        if self._store.size_bytes > JOURNAL_BYTES_MAX or self._forwarded_bytes > FORWARDED_BYTES_MAX:
            self._send(peer, messages.ForwardResponse(message.number, FAIL_REASON.QUEUE_FULL, index=0, term=0))
        else:
            self._deliver_to_syncobj(peer, message)

    def _should_pass_to_syncobj(self, peer: str, message: messages.RaftMessage) -> bool:
        """Return whether an election message may count. PySyncObj would count any that it is given."""
        core = self._core
        match message:
            case messages.RequestVote(term, index, last_term):
                return self._can_vote_for(peer, LogEnd(last_term, index)) and term > self._vote_hold.min_safe_term(0)
            case messages.VoteGranted(term):
                if peer not in core.voters or term != core.term:
                    return False
                if self._granted_term != term:
                    self._granted = set()
                    self._granted_term = term
                is_duplicate = peer in self._granted
                self._granted.add(peer)
                return not is_duplicate
        return peer in core.voters

    def _handle_append_response(self, peer: str, message: messages.AppendResponse) -> None:
        """Process a follower's response.

        A later term ends this leadership, an earlier one is ignored. A follower with a longer log may request an entry
        after the end of this one. The index is then cut to that end, where the search for the first difference begins.
        """
        core = self._core
        next_free = core.log_end.index + 1
        if peer not in core.voters:
            return
        self._heartbeats.record_response(peer)
        if message.term == core.term and not message.success:
            self._detect_divergence(peer, message.next_index)
        if message.term > core.term:
            core.advance_term(message.term)
        elif message.term == core.term and (message.next_index <= next_free or not message.success):
            self._deliver_to_syncobj(peer, replace(message, next_index=min(message.next_index, next_free)))

    def _detect_divergence(self, peer: str, next_index: int) -> None:
        """Report a follower that requests a resync, or entries that it had already confirmed."""
        has_forgotten = next_index <= self._core.match_index(peer)
        if has_forgotten:
            self._core.reset_match_index(peer, next_index - 1)
        if has_forgotten or next_index == RESYNC_INDEX:
            kind = DivergenceKind.OVERRULED if next_index == RESYNC_INDEX else DivergenceKind.FORGOT
            self._effects.append(effects.VoterDiverged(peer, kind))

    def _handle_pre_vote(self, peer: str, request: messages.PreVote) -> None:
        if self._store.must_not_vote:
            return
        core = self._core
        if self._can_vote_for(peer, LogEnd(request.last_term, request.last_index)):
            leads = core.role is RaftRole.LEADER
            term = self._vote_hold.min_safe_term(core.term)
            now = pysyncobj_patch.now()
            self._send(peer, self._election.handle_request(request, core.log_end, term, leads=leads, now=now))

    def _can_vote_for(self, peer: str, end: LogEnd) -> bool:
        """Record where a candidate's log ends, and return whether the vote hold allows a vote for it."""
        self._vote_hold.record_peer_log_end(peer, end)
        return self._vote_hold.allows_vote(end, self._core.voters)

    def _tick_election(self) -> None:
        """Start a pre-vote after too long without a leader. Campaign once a majority would vote for this node."""
        core = self._core
        now = pysyncobj_patch.now()
        if core.role is RaftRole.LEADER:
            self._vote_hold.release()
        if core.role is RaftRole.LEADER or self._store.must_not_vote or self._node not in core.voters:
            core.cancel_incoming_leadership()
            self._leadership_offered = False
            if not self.may_lead:
                self._try_leadership_transfer(now)
            return

        if self._leadership_offered:
            self._leadership_offered = False
            if self.may_lead:
                core.campaign()
                return
            core.cancel_incoming_leadership()

        if now >= self._election_deadline + (0.0 if self.may_lead else LAST_RESORT_S):
            self._election_deadline = self._random_election_deadline()
            core.forget_leader()
            request = self._election.start_round(core.log_end)
            for voter in core.voters:
                if voter != self._node:
                    self._send(voter, request)

        term = self._election.pop_winning_term(core.voters)
        if term is not None and self._vote_hold.allows_vote(core.log_end, core.voters):
            core.advance_term(self._vote_hold.min_safe_term(term))
            core.campaign()

    def _try_leadership_transfer(self, now: float) -> None:
        """If this node leads, ask one voter after the other to take over, until one does."""
        if self._core.role is RaftRole.LEADER and now >= self._offer_due:
            with suppress(RulesError):  # tried again at the next tick
                self.transfer_leadership(None)
                self._offer_due = now + self._timing.timeout_max_s

    def _adopt_syncobj_deadline(self) -> None:
        """Apply a new election deadline that PySyncObj has set. 0 means that the leader transfers its leadership."""
        deadline = self._core.pop_election_deadline()
        if deadline == 0.0:
            self._leadership_offered = True
        elif deadline is not None and deadline > 0.0:
            self._election_deadline = deadline
        elif deadline is not None:
            self._core.cancel_incoming_leadership()  # PySyncObj did not campaign because no voter is connected
            self._election_deadline = self._random_election_deadline()

    def _random_election_deadline(self) -> float:
        timing = self._timing
        spread_s = timing.timeout_max_s - timing.timeout_min_s
        return pysyncobj_patch.now() + timing.timeout_min_s + spread_s * pysyncobj_patch.random_unit()

    def _check_can_change_voters(self) -> None:
        """Raise PreconditionError unless the voters may be changed now.

        PySyncObj would accept any number of changes at once, each of which may still be undone.
        """
        core = self._core
        if core.role is not RaftRole.LEADER:
            raise PreconditionError("only the leader can change the voters")
        if (
            self._is_changing_voters
            or not core.has_applied_own_term
            or self._store.has_voter_change_after(core.applied_index)
        ):
            raise PreconditionError("an earlier voter change has not been committed yet; try again")

    def _submit_voter_change(self, kind: str, node: str) -> None:
        self._is_changing_voters = True
        self._core.submit_command(pack_msgpack([kind, node]), lambda _result, _error: None, membership=True)

    def _send(self, peer: str, message: messages.RaftMessage) -> None:
        if isinstance(message, messages.AppendResponse) and message.success:
            self._log_matched = True
        if not self._core.is_connected(peer):
            return
        outgoing: messages.RaftMessage | None = message
        if isinstance(message, messages.AppendEntries):
            outgoing = self._heartbeats.throttle_heartbeat(peer, message, self._core.voters, pysyncobj_patch.now())
        if outgoing is not None:
            self._effects.append(SendToPeer(peer, messages.encode_message(outgoing)))

    def _on_entry_committed(self, command: bytes) -> None:
        payloads = decode_payloads(command)
        self._payloads += payloads
        self._version += len(payloads)
        self._applied_entries += 1
        self._applied_bytes += len(command)

    def _request_snapshot(self, version: int) -> None:
        self._emit_committed()
        self._effects.append(effects.SnapshotRequested(version))
        self._applied_entries = 0
        self._applied_bytes = 0

    def _emit_snapshot_installed(self, *, rolls_back: bool) -> None:
        base = self._store.snapshot
        assert base is not None
        self._emit_committed()
        self._version = base.version
        self._effects.append(effects.SnapshotInstalled(base.version, base.content, rolls_back))
        self._applied_entries = 0
        self._applied_bytes = 0

    def _emit_committed(self) -> None:
        if self._payloads:
            first_version = self._version - len(self._payloads) + 1
            self._effects.append(effects.PayloadsCommitted(first_version, tuple(self._payloads)))
            self._payloads.clear()

    def _emit_status(self) -> None:
        core = self._core
        missing = core.disconnected_voters
        status = VoterStatus(
            role=core.role,
            leader=core.leader,
            term=core.term,
            quorum=len(core.voters) - len(missing) > len(core.voters) / 2,
            voters=core.voters,
            applied_version=self._version,
        )
        previous = self._status
        if previous is None or status != replace(previous, applied_version=self._version):
            self._effects.append(status)
        self._status = status

    def _drain_effects(self) -> list[RaftEffect]:
        """Return and clear the collected effects: first the updates in their order, then the frames, sorted by peer."""
        sends = [
            effect
            for effect in self._effects
            if isinstance(effect, SendToPeer) and self._core.is_connected(effect.peer)
        ]
        updates: list[RaftEffect] = [effect for effect in self._effects if not isinstance(effect, SendToPeer)]
        self._effects.clear()
        if self._needs_replay:
            self._needs_replay = False
            other_updates = [effect for effect in updates if isinstance(effect, effects.ProposalFailed | VoterStatus)]
            updates = [*self._build_replay_effects(), *other_updates]
        sends.sort(key=lambda send: send.peer)
        return [*updates, *sends]

    def _build_replay_effects(self) -> list[RaftEffect]:
        """Return the effects that rebuild the applied state from the base snapshot."""
        base = self._store.snapshot
        if base is None:
            return []
        payloads = [
            payload
            for command, index, _ in self._store[:]
            if entry_index(base.last) < index <= self._core.applied_index
            for payload in decode_payloads(command)
        ]

        replay: list[RaftEffect] = [effects.SnapshotInstalled(base.version, base.content, self._store.must_not_vote)]
        first_version = base.version + 1
        snapshot_version = self._snapshots.awaited_version
        if snapshot_version is not None:
            # Repeat the pending request for a snapshot at the point where the state has that version.
            earlier_payloads = payloads[: snapshot_version - base.version]
            payloads = payloads[snapshot_version - base.version :]
            if earlier_payloads:
                replay.append(effects.PayloadsCommitted(first_version, tuple(earlier_payloads)))
            replay.append(effects.SnapshotRequested(snapshot_version))
            first_version = snapshot_version + 1
        if payloads:
            replay.append(effects.PayloadsCommitted(first_version, tuple(payloads)))
        return replay

    def _explain_no_leader(self) -> str:
        core = self._core
        missing = core.disconnected_voters
        voters = core.voters
        if self._store.has_no_snapshot:
            return "this node has not received the cluster's state from the other voters yet"
        if len(voters) - len(missing) <= len(voters) / 2:
            names = ", ".join(missing)
            return f"no leader: the voters are {', '.join(voters)}, and this node has no connection to {names}"
        return "no leader has been elected yet; try again"
