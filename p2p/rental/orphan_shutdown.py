"""LOST_CLUSTER: renews the deadline of a rented machine, by asking the node that rents how much time is left.

The watchdog in own_machine.py enforces the deadline, also if this node hangs or never starts. Shortly before it, this
service hands over the node's files and shuts the machine down itself.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path

from pydantic import ValidationError

from managers.local_node import LocalNode
from managers.rental.deadlines import MachineDeadline
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.records.members import RENTER
from p2p.consensus.nonvoter.polling_replica import SignedRequestSender
from p2p.rental.launch_spec import LOST_MINUTES
from p2p.rental.own_machine import DEADLINE_FILE, FIRST_SECONDS, Deadline, self_destruct
from p2p.transport.client.signed_calls import CallError

PATH = "/cluster/rental-deadline"
POLL_S = 60.0  # the longest time between two renewals
RETRY_S = 10.0  # and after one that failed
POLL_MIN_S = 2.0
POLLS_PER_DEADLINE = 8  # renewals are tried more often as the deadline comes closer
POLL_TIMEOUT_S = 300.0  # allows for a last copy of the files, and two calls to the provider
CALL_S = 10.0
BYTES_MAX = 1024
HANDOVER_S = 30.0  # the handover begins this long before the deadline, at most
HANDOVER_SHARE = 1 / 6  # of `rental.lost_minutes`, so that a short one leaves time for renewals
NO_RENTER = "no node is renting machines"

logger = logging.getLogger(__name__)
HandOver = Callable[[asyncio.Event], Awaitable[None]]


class OrphanWatchdog:
    """The node's part in the deadline of its machine."""

    def __init__(
        self, environment: Mapping[str, str], node: LocalNode, calls: SignedRequestSender, hand_over: HandOver
    ) -> None:
        """`hand_over` passes the node's files on if any other node is online."""
        self._environment = environment
        self._node = node
        self._calls = calls
        self._hand_over = hand_over
        self._lost_s = 60.0 * float(environment[LOST_MINUTES])
        self._problem = ""  # why the latest renewal failed
        self._remaining_s = self._lost_s
        path = Path(environment.get(DEADLINE_FILE) or node.folder.root / "rental-deadline")
        self._deadline = Deadline(path, float(environment[FIRST_SECONDS]))

    async def run(self, beat: Beat) -> None:
        """Run until cancelled."""
        await every(self._choose_interval_s, self.shut_down_if_orphaned, timeout_s=POLL_TIMEOUT_S, beat=beat)

    def _choose_interval_s(self) -> float:
        if self._problem == NO_RENTER:  # as right after a start, before the state has arrived; checking is free
            return POLL_MIN_S
        longest_s = RETRY_S if self._problem else POLL_S
        return min(longest_s, max(POLL_MIN_S, min(self._remaining_s, self._lost_s) // POLLS_PER_DEADLINE))

    async def shut_down_if_orphaned(self) -> None:
        """Renew the deadline, and shut down the machine if it is about to pass. A later call retries a failure."""
        had_problem = bool(self._problem)
        self._problem = await self._renew()
        self._remaining_s = await asyncio.to_thread(self._deadline.remaining_s)
        if self._problem and not had_problem:
            logger.info("this machine shuts down in %.0f s without a renewal: %s", self._remaining_s, self._problem)
        if self._remaining_s > min(HANDOVER_S, HANDOVER_SHARE * self._lost_s):
            return

        logger.warning("shutting down this rented machine: %s", self._problem or "its time is up")
        await self._hand_over(asyncio.Event())
        if error := await asyncio.to_thread(self_destruct, self._environment):
            logger.warning("cannot shut down this machine; it is still being billed: %s", error)

    async def _renew(self) -> str:
        """Store the deadline that the renter grants. Return the reason for a failure, or "" on success."""
        state = self._node.state
        lease = state.roles.get(RENTER)
        if lease is None or lease.until <= state.now:
            return NO_RENTER
        asked_at = time.monotonic()
        try:
            content = await self._calls.request(lease.node, "GET", PATH, timeout_s=CALL_S, bytes_max=BYTES_MAX)
            remaining_s = MachineDeadline.model_validate_json(content, extra="ignore").remaining_s
            await asyncio.to_thread(self._deadline.store, remaining_s - (time.monotonic() - asked_at))
        except (CallError, ValidationError, OSError) as error:
            return str(error)
        return ""


def orphan_watchdog_services(
    environment: Mapping[str, str], node: LocalNode, calls: SignedRequestSender, hand_over: HandOver
) -> tuple[Service, ...]:
    """The service for a rented machine that has a deadline; none elsewhere."""
    if not (environment.get(LOST_MINUTES) and environment.get(FIRST_SECONDS)):
        return ()
    watchdog = OrphanWatchdog(environment, node, calls, hand_over)
    return (Service(name="LOST_CLUSTER", run=watchdog.run, progress_s=POLL_TIMEOUT_S),)
