"""LocalStateSaver: regularly saves local state that survives a restart: resource samples, the epoch, circuit breakers.

Nothing depends on it: when the file cannot be written, this is a condition, and the write is retried.
"""

import logging
from collections.abc import Callable, Iterator

from managers.machine.local_machine import LocalMachine
from managers.machine.node_store import ResourceSample
from managers.machine.state_manager import StateManager
from managers.machine.trend_warnings import LOOK_BACK_S, find_disk_and_refusal_trends
from managers.runtime.circuit_breaker import CircuitBreaker, StoredCircuit
from managers.runtime.condition import Condition, ConditionType
from managers.runtime.every import every
from managers.runtime.service import Beat
from managers.state.ports import BusyError, StateSource
from managers.state.records.members import LEADER
from ringrift_core.errors import StorageError

SAVE_S = 10.0  # the time between two saves
SAVE_TIMEOUT_S = 120.0
SAMPLE_S = 60.0

logger = logging.getLogger(__name__)


class LocalStateSaver:
    """Saves a node's local state; `clock` gives unix seconds."""

    def __init__(
        self,
        state_manager: StateManager,
        clock: Callable[[], float],
        source: StateSource,
        machine: LocalMachine,
        breaker: CircuitBreaker,
    ) -> None:
        self._state_manager = state_manager
        self._clock = clock
        self._source = source
        self._machine = machine
        self._breaker = breaker
        self._epoch = 0
        self._sampled_at = float("-inf")
        self._saved_circuits: tuple[StoredCircuit, ...] = ()
        self._save_error = ""

    async def restore(self) -> None:
        """Load what was saved before the restart. Raise StorageError if it cannot be read."""
        self._epoch = await self._state_manager.get_cluster_epoch()
        self._breaker.restore(await self._state_manager.breakers(), self._clock())

    async def run(self, beat: Beat) -> None:
        """Save regularly until cancelled."""
        await every(SAVE_S, self.save_once, timeout_s=SAVE_TIMEOUT_S, beat=beat)

    def save_failure_conditions(self, node: str) -> Iterator[Condition]:
        """Yield a condition about `node` if the latest save failed."""
        if self._save_error:
            yield Condition(
                type=ConditionType.LOCAL_STATE_FAILING,
                message="its local state cannot be saved",
                detail=self._save_error,
                remedy="check the free space and the permissions of the data folder",
                node=node,
            )

    async def save_once(self) -> None:
        """Save what has changed."""
        try:
            await self._save()
        except (StorageError, BusyError) as error:
            if not self._save_error:
                logger.error("this node's local state cannot be saved: %s", error)  # noqa: TRY400
            self._save_error = str(error)
        else:
            self._save_error = ""

    async def _save(self) -> None:
        now = self._clock()
        leadership = self._source.state.roles.get(LEADER)
        if leadership is not None and leadership.seq > self._epoch:
            await self._state_manager.see_epoch(leadership.seq)
            self._epoch = leadership.seq

        resources = self._machine.resources
        if resources is not None and abs(now - self._sampled_at) >= SAMPLE_S:
            await self._state_manager.add_sample(ResourceSample.of(resources, now))
            self._sampled_at = now
            samples = await self._state_manager.samples(now - LOOK_BACK_S)
            refusals = await self._state_manager.refusals()
            trends = find_disk_and_refusal_trends(samples, refusals, resources.disk_floor_bytes, now)
            self._machine.history_conditions = tuple(trends)

        circuits = self._breaker.rows(now)
        failures = [(circuit.target, circuit.failures) for circuit in circuits]
        saved_failures = [(circuit.target, circuit.failures) for circuit in self._saved_circuits]
        if failures != saved_failures:
            await self._state_manager.save_breakers(circuits)
            self._saved_circuits = circuits
