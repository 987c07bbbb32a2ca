"""LOST_CLUSTER: shuts down a rented machine that has lost contact with its owner's machines, since it costs money.

The timeout comes with the order for a machine (launch_spec.py), so the owner's own machines are not affected.
Contact with other rented machines does not count, or they would keep each other running forever. While a node has not
joined yet, or does not stay up, deploy/bootstrap/node.sh shuts down its machine.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Mapping

from managers.local_node import LocalNode
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from p2p.rental.launch_spec import LOST_MINUTES
from p2p.rental.own_machine import detect_provider, self_destruct

POLL_S = 30.0
POLL_TIMEOUT_S = 300.0  # allows for a last copy of the files, and two calls to the provider

logger = logging.getLogger(__name__)


class NoContactTimer:
    """How long no node has been heard from. Time in which this process was suspended does not count."""

    def __init__(self) -> None:
        self.seconds = 0.0
        self._polled_at: float | None = None

    def update(self, now: float, *, hears: bool) -> None:
        """Advance the timer, or reset it if the node `hears` its cluster. Call it every POLL_S with monotonic time."""
        passed_s = 0.0 if self._polled_at is None else now - self._polled_at
        self._polled_at = now
        self.seconds = 0.0 if hears else self.seconds + min(passed_s, 2 * POLL_S)


class OrphanWatchdog:
    """Shuts down the machine of one node."""

    def __init__(
        self,
        environment: Mapping[str, str],
        node: LocalNode,
        hand_over: Callable[[asyncio.Event], Awaitable[None]],
        monotonic: Callable[[], float] = time.monotonic,
        end_machine: Callable[[Mapping[str, str]], str] = self_destruct,
    ) -> None:
        """`hand_over` passes the node's files on if any other node is online.

        `end_machine` shuts the machine down, and returns the reason for a failure or "" on success.
        """
        self._environment = environment
        self._node = node
        self._hand_over = hand_over
        self._monotonic = monotonic
        self._end_machine = end_machine
        self._limit_s = 60.0 * float(environment[LOST_MINUTES])
        self._no_contact = NoContactTimer()

    async def run(self, beat: Beat) -> None:
        """Run until cancelled."""
        await every(POLL_S, self.shut_down_if_orphaned, timeout_s=POLL_TIMEOUT_S, beat=beat)

    async def shut_down_if_orphaned(self) -> None:
        """Shut down the machine if it is time; after a failure the next check tries again."""
        observed = self._node.membership.gossip.member_observations()  # empty if gossip is off
        hears_own_node = any(peer.is_alive and not self._node.state.is_guest(node) for node, peer in observed.items())
        has_contact = hears_own_node or not self._node.consensus.write_problem
        self._no_contact.update(self._monotonic(), hears=has_contact)
        if self._no_contact.seconds < self._limit_s:
            return
        logger.warning(
            "no contact with the cluster for %.0f minutes: shutting down this rented machine", self._limit_s / 60
        )
        await self._hand_over(asyncio.Event())
        if error := await asyncio.to_thread(self._end_machine, self._environment):
            logger.warning("cannot shut down this machine; it is still being billed: %s", error)


def orphan_watchdog_services(
    environment: Mapping[str, str], node: LocalNode, hand_over: Callable[[asyncio.Event], Awaitable[None]]
) -> tuple[Service, ...]:
    """The service for a rented machine that can end itself; none elsewhere."""
    if not (environment.get(LOST_MINUTES) and detect_provider(environment)):
        return ()
    watchdog = OrphanWatchdog(environment, node, hand_over)
    return (Service(name="LOST_CLUSTER", run=watchdog.run, progress_s=POLL_TIMEOUT_S),)
