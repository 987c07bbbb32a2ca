"""The duties that a simulated night can show: those of the learning loop, and the upkeep of rented machines.

Running gauntlets count as active. Training runs report no steps, so each must end within its deadline.
"""

from collections import Counter

from managers.cluster.learning_watchdog import LearningWatchdog, LearningWatchdogInputs
from managers.jobs.progress_summary import JobProgress
from managers.rental.actions import explain_runaway_cost_risk
from managers.runtime.condition import ConditionRegistry
from managers.runtime.duties import POLL_GAP_MAX_S, DutyRegistry
from p2p.rental.service import RENTAL, STEP_S
from tests.sim.cluster.fleet import SimulatedFleet


class SimulatedDuties:
    """The owner's duties."""

    def __init__(self, fleet: SimulatedFleet) -> None:
        self._fleet, self._now = fleet, fleet.sim.now()
        self._conditions = ConditionRegistry(lambda: self._now)
        self._registry = DutyRegistry(self._conditions, lambda: self._now)
        self._learning, self._rental = LearningWatchdog(self._registry), self._registry.register(RENTAL, STEP_S)
        self.reported: dict[tuple[str, str], str] = {}  # messages, by duty and game
        self.waiting_s_max = Counter[str]()

    def poll(self) -> None:
        """Catch up with the simulation."""
        sim = self._fleet.sim
        waits = sim.waits.get("AUTO_PROMOTION", ())
        gauntlets = (job for job in sim.state.jobs.active.values() if job.kind == "gauntlet" and job.started_at)
        progress = {job.id: JobProgress(silent_s=0) for job in gauntlets}
        snapshot = LearningWatchdogInputs(
            sim.state,
            sim.settings,
            sim.now(),
            progress,
            promotion_waits=waits,
            dispatch_waits=sim.waits.get("DISPATCHER", ()),
        )
        self._learning.update(snapshot)
        if not explain_runaway_cost_risk(self._fleet.renter.ledger, sim.now()):
            self._rental.record_success()
        while self._now < sim.now():
            self._now += POLL_GAP_MAX_S
            for condition in self._conditions.refresh():
                self.reported[condition.subject, condition.game] = condition.message
        for duty in self._registry.statuses:
            self.waiting_s_max[duty.name] = max(self.waiting_s_max[duty.name], duty.waiting_s)
