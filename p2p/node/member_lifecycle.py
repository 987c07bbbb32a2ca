"""MemberLifecycle: this node pauses, hands over its work, or leaves its cluster; a leader also removes silent nodes.

It connects p2p/membership/liveness/removal_detector.py with the parts of a node.
"""

import asyncio
import logging
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import partial
from itertools import islice

from managers.deciders.member_expiry import MemberExpiryPolicy, SilenceAccumulator, forget_after_s
from managers.machine.node_store import Json
from managers.pipeline import Pipeline
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.cluster_state import ClusterState
from p2p.file_services.file_exchange import PeerFileExchange
from p2p.membership.addresses import clone_check
from p2p.membership.addresses.monitor import OwnAddressMonitor
from p2p.membership.join.client import KeyProofClient
from p2p.membership.liveness.heartbeat_sender import HeartbeatSender
from p2p.membership.liveness.removal_detector import (
    MembershipStatus,
    OwnRemovalDetector,
    describe_removed_guest,
    describe_removed_node,
)
from p2p.membership.member_admin import MemberActionProgress, SetPausedRequest
from p2p.membership.repair.stopped_node import REMOVED_FACT
from p2p.node.cluster_link import ClusterLink
from p2p.transport.tls.key_pins import KeyPin
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.system.wall_clock import wall_clock

POLL_S = 2.0  # the time between two checks whether this node is still a member
POLL_TIMEOUT_S = 60.0
STORE_S = 60.0  # the time between two saves of how long members have been silent
FREE_S = 5.0  # a request to pause waits this long for the jobs to end
FREE_POLL_S = 0.05
HANDOVER_S = 25.0  # other nodes get this long to copy the files of a machine that is being reclaimed
STORED_MAX = 500  # the silence of at most this many nodes is stored, because an entry is limited to 64 KiB
SILENCES = "silences"  # the StateManager key for the seconds of silence, by node

logger = logging.getLogger(__name__)


class MemberLifecycle:
    """The membership of one node in its cluster."""

    def __init__(
        self,
        link: ClusterLink,
        pipeline: Pipeline,
        exchange: PeerFileExchange,
        heartbeat: HeartbeatSender,
        addresses: OwnAddressMonitor,
    ) -> None:
        basics = link.basics
        is_spot = pipeline.node.settings.node.spot
        self._store = basics.store
        self._describe_removal = describe_removed_guest if basics.is_guest else describe_removed_node
        self._require_no_clone = partial(
            clone_check.require_no_running_clone,
            public_key=basics.key.text,
            prover=KeyProofClient(basics.tls, find_pin=KeyPin),
            data_dir=basics.folder.root,
        )
        self._local = pipeline.node
        self.node = pipeline.node.name
        self._pipeline = pipeline
        self._exchange = exchange
        self._heartbeat = heartbeat
        self._addresses = addresses
        self._detector = OwnRemovalDetector(
            self.node, link.calls, lambda: forget_after_s(self._local.settings, spot=is_spot), wall_clock
        )
        if basics.is_guest and self._local.state.find_node(self.node) is not None:
            self._detector.mark_known_to_cluster()  # it may be removed before the first check
        self._must_exit = asyncio.Event()
        self._exit_reason = ""

    @property
    def service(self) -> Service:
        """The service that watches who is a member."""
        return Service(name="MEMBERS", run=self._run, progress_s=2 * POLL_TIMEOUT_S)

    # ---- this node ----

    @property
    def is_draining(self) -> bool:
        """Whether this node is draining."""
        member = self._local.state.members.get(self.node)
        return member is not None and member.draining

    async def apply_pause_request(self, request: SetPausedRequest) -> MemberActionProgress:
        """Pause this node or end its pause; returns when the machine is free, or after FREE_S."""
        pause = self._local.machine.pause
        node = self.node
        if request.paused:
            await pause.pause(self._store, request.for_s)
        else:
            await pause.resume(self._store)
        self._on_pause_changed()
        if not request.paused:
            return MemberActionProgress(node=node, done=True, text=f"{node} is accepting jobs again")

        with suppress(TimeoutError):
            async with asyncio.timeout(FREE_S):
                await self._wait_until_idle()
        waits = tuple(f"{job} must stop" for job in self._running_job_names())
        return MemberActionProgress(node=node, done=not waits, text=f"{node} is {pause.reason}", waits=waits)

    async def hand_over_on_preemption(self, at_once: asyncio.Event) -> None:
        """Move this node's work and files to other nodes before the machine is reclaimed. Stop if `at_once` is set."""
        logger.warning("this machine is being reclaimed: its jobs and files are moving to other nodes")
        self._local.machine.pause.mark_preempted()
        self._on_pause_changed()
        tasks = {asyncio.ensure_future(self._move_work_to_peers()), asyncio.ensure_future(at_once.wait())}
        await asyncio.wait(tasks, timeout=HANDOVER_S, return_when=asyncio.FIRST_COMPLETED)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def _move_work_to_peers(self) -> None:
        await self._wait_until_idle()
        peers = self._exchange.live_peers()
        jobs = self._local.state.jobs.active.values()
        # Nodes that are running selfplay come first as recipients of the unfinished games.
        selfplay_peers = [job.node for job in jobs if job.kind == "selfplay" and job.node in peers]
        recipients = list(dict.fromkeys((*selfplay_peers, *sorted(peers))))
        await self._exchange.unfinished.send_to_peers(recipients)
        await self._exchange.runs.replicate_saved_runs(at_once=True)
        await self._wait_until_idle(with_files=True)

    async def raise_when_removed(self) -> None:
        """Wait until a person has removed this node, or it turns out to be a copy; then raise a RingriftError."""
        await self._must_exit.wait()
        raise RingriftError(self._exit_reason)

    def _running_job_names(self) -> tuple[str, ...]:
        jobs = self._local.jobs.running.items()
        running = (name for name, job in jobs if not job.ended and (job.child is not None or not job.stop_reason))
        return (*running, *self._pipeline.own_selfplay.processes)

    def _on_pause_changed(self) -> None:
        """Stop or start jobs at once, and tell the leader before it assigns any."""
        self._heartbeat.wake()
        self._pipeline.wake_controllers()

    async def _wait_until_idle(self, *, with_files: bool = False) -> None:
        """Wait until no job is running here and, if `with_files` is set, until peers have copies of all its files."""
        exchange = self._exchange
        while True:
            if not self._running_job_names():
                if not with_files or not exchange.live_peers():
                    return
                if not await exchange.handover.list_unreplicated(self.node):
                    return
            await asyncio.sleep(FREE_POLL_S)

    # ---- the service ----

    async def _run(self, beat: Beat) -> None:
        facts = await self._store.load_state()
        stored_at = time.monotonic()
        durations = _parse_silence_durations(facts.get(SILENCES))
        silence = SilenceAccumulator(self._local.live_settings, stored_at, durations)
        former_addresses = clone_check.last_run_addresses(facts)
        await self._save_addresses_and_silences(durations)

        async def poll() -> None:
            nonlocal stored_at
            state = self._local.state
            at = time.monotonic()
            status = await self._detector.check_membership(state, self._local.consensus.write_problem)
            await self._rejoin_or_exit_if_removed(status)
            await self._resolve_duplicate_node(state, former_addresses)
            silence.update(self._local.membership.silent_nodes_s(state, at), state.epoch, at)
            await self._remove_silent_members(silence.silent_s)
            if at - stored_at >= STORE_S:
                stored_at = at
                # A clone that started together with this node would have responded at these addresses by now.
                former_addresses.clear()
                await self._save_addresses_and_silences(silence.silent_s)

        await every(POLL_S, poll, timeout_s=POLL_TIMEOUT_S, beat=beat)

    async def _save_addresses_and_silences(self, silent_s: Mapping[str, float]) -> None:
        facts: dict[str, Json] = {
            clone_check.ADDRESSES_FACT: [*self._local.own_record.addresses],
            SILENCES: dict(islice(silent_s.items(), STORED_MAX)) or None,
        }
        with suppress(StorageError):  # LocalStateSaver reports a disk that fails; this is repeated every STORE_S
            await self._store.save_state(facts)

    async def _rejoin_or_exit_if_removed(self, status: MembershipStatus) -> None:
        if status is MembershipStatus.FORGOTTEN:
            self._addresses.moved.set()  # it joins again, in a new session
        elif status is MembershipStatus.REMOVED and not self._must_exit.is_set():
            await self._store.save_state({REMOVED_FACT: True})
            self._request_exit(self._describe_removal(self.node, self._local.folder.root))

    async def _resolve_duplicate_node(self, state: ClusterState, former_addresses: Iterable[str]) -> None:
        """Handle two nodes that run with the same key: the later one exits, and the earlier one then joins again.

        `former_addresses` are the addresses of this node's last run.
        """
        try:
            await self._require_no_clone(former_addresses)
        except RingriftError as error:
            self._request_exit(str(error))
        member = state.members.get(self.node)
        membership = self._local.membership
        if clone_check.CLONE_CODE in self._heartbeat.refusals:
            self._request_exit(f"{self._heartbeat.trouble}; {clone_check.CLONE_ADVICE}")
        elif member is not None and membership.is_newer_session_gone(member, self._local.session):
            self._addresses.moved.set()  # it joins again, in a new session

    def _request_exit(self, reason: str) -> None:
        self._exit_reason = reason
        self._must_exit.set()

    # ---- as the leader ----

    async def _remove_silent_members(self, silent_s: Mapping[str, float]) -> None:
        if not self._local.is_leader:
            return
        with suppress(StorageError):  # the next poll tries again
            policy = MemberExpiryPolicy(self._local.settings)
            for payload in policy.decide(self._local.state, self._local.clock(), silent_s).commands:
                result = await self._local.leader_proposer("MEMBER_POLICY").propose_once(payload)
                logger.info("removed a node that had been silent for a long time: %s %s", payload, result.reason)


def _parse_silence_durations(fact: Json) -> dict[str, float]:
    if not isinstance(fact, dict):
        return {}
    return {node: silent_s for node, silent_s in fact.items() if isinstance(silent_s, float)}
