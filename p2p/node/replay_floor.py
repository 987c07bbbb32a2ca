"""ReplayFloor: the date up to which an earlier run of this node may have accepted signed calls.

Nonces are not kept over a restart, so calls dated before the start are refused. If the machine's clock is set back, the
start moves back with it, but never to a date that an earlier run has accepted. The node stores the newest such date.
"""

from managers.machine.state_manager import StateManager
from managers.runtime.clock import seconds_since_boot
from p2p.auth.request_signatures import SKEW_S
from ringrift_core.system.wall_clock import wall_clock

ACCEPTED_FACT = "calls_accepted_until"
SAVE_STEP_S = 30.0  # the date is stored when it has advanced by this much
MARGIN_S = 2 * SKEW_S  # covers the calls after the last save, from senders whose clocks are ahead


class ReplayFloor:
    """The floor of one run. Call `restore` before calls are accepted, and `save` every few seconds."""

    def __init__(self, store: StateManager) -> None:
        self._store = store
        self._started_at = wall_clock()
        self._started_since_boot_s = seconds_since_boot()
        self._earlier_runs_until = self._started_at
        self._accepted_until = 0.0
        self._saved_until = 0.0

    def __call__(self) -> float:
        """Return the floor in unix seconds."""
        uptime_s = seconds_since_boot() - self._started_since_boot_s
        corrected_start = wall_clock() - uptime_s
        return min(self._started_at, max(corrected_start, self._earlier_runs_until))

    async def restore(self) -> None:
        """Load the date that earlier runs have stored. Raise StorageError if it cannot be read."""
        stored = (await self._store.load_state()).get(ACCEPTED_FACT)
        self._saved_until = stored if isinstance(stored, float) else 0.0
        self._earlier_runs_until = self._saved_until + MARGIN_S

    def record_accepted(self, timestamp: float) -> None:
        """Record the date of an accepted call."""
        self._accepted_until = max(self._accepted_until, timestamp)

    async def save(self) -> None:
        """Store the newest accepted date, if that is due. Raise StorageError if it cannot be written."""
        accepted_until = self._accepted_until
        if accepted_until - self._saved_until >= SAVE_STEP_S:
            await self._store.save_state({ACCEPTED_FACT: accepted_until})
            self._saved_until = accepted_until
