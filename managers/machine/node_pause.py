"""NodePause: a node runs no jobs for a while, because its owner needs the machine or it is being reclaimed.

The node itself keeps the pause, so it needs no quorum and outlives a restart. With its heartbeats the node reports it
as the reason why it is unfit for jobs.
"""

import math
from collections.abc import Callable, Mapping
from datetime import UTC, datetime

from managers.machine.node_store import Json
from managers.machine.state_manager import StateManager
from managers.runtime.condition import Condition
from managers.runtime.unschedulable_reasons import PAUSED, PREEMPTED, unschedulable_condition

FACT = "paused"  # the StateManager key for the end of the pause: unix seconds, or ENDLESS
ENDLESS = -1.0


class NodePause:
    """The pause of one node."""

    def __init__(self, clock: Callable[[], float]) -> None:
        """Start unpaused. `clock` returns unix seconds."""
        self._clock = clock
        self._until = 0.0
        self._is_preempted = False

    @property
    def reason(self) -> str:
        """The message of `condition`; "" while the node is not paused."""
        condition = self.condition
        return "" if condition is None else condition.message

    @property
    def is_paused_for_owner(self) -> bool:
        """Whether the node is paused because its owner needs the machine."""
        return not self._is_preempted and self._clock() < self._until

    @property
    def condition(self) -> Condition | None:
        """Why the node runs no jobs now; None while it is not paused."""
        if self._is_preempted:
            return unschedulable_condition(PREEMPTED, "its machine is being taken away")
        if self._clock() >= self._until:
            return None
        end = "" if math.isinf(self._until) else f" until {datetime.fromtimestamp(self._until, UTC):%Y-%m-%d %H:%M} UTC"
        return unschedulable_condition(PAUSED, f"paused for its owner{end}")

    def load(self, facts: Mapping[str, Json]) -> None:
        """Continue the pause that an earlier run of the node has stored."""
        until = facts.get(FACT)
        if isinstance(until, int | float):
            self._until = math.inf if until == ENDLESS else until

    async def pause(self, store: StateManager, for_s: float | None) -> None:
        """Pause for `for_s` seconds, or indefinitely if it is None. This replaces an earlier pause."""
        until = math.inf if for_s is None else self._clock() + for_s
        await store.save_state({FACT: ENDLESS if for_s is None else until})
        self._until = until

    async def resume(self, store: StateManager) -> None:
        """End the pause."""
        await store.save_state({FACT: None})
        self._until = 0.0

    def mark_preempted(self) -> None:
        """Pause until this process ends."""
        self._is_preempted = True
