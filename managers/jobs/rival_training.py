"""RIVAL_TRAINING: trains the larger net that this node keeps, while other machines run the loop.

The net has lost a contest here, and the next contest starts from what it has learned (managers/deciders/net_growth.py).
"""

import asyncio
import logging

from managers.deciders.net_growth import RETRY_S, rival_beside
from managers.deciders.training_coordinator import TrainingCoordinator
from managers.jobs.job_manager import OWN
from managers.jobs.own_training import OwnTraining
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.jobs import Job
from managers.state.proposer import Clock
from ringrift_core.errors import RingriftError
from ringrift_core.storage import copy_whole
from ringrift_core.training.run_folder import CANDIDATE

LOOK_S = 5.0
TRAINING_MAX_S = 86_400.0

logger = logging.getLogger(__name__)


class RivalTraining:
    """Gives each kept net at most one run for each run of the loop, so it never uses a row more often."""

    def __init__(self, training: OwnTraining, clock: Clock) -> None:
        self._training, self._clock = training, clock
        self._host = training.jobs.host
        self._rows: dict[str, int] = {}  # by configuration: `rows_made` of the latest run
        self._failed_at: dict[str, float] = {}
        self.service = Service(name="RIVAL_TRAINING", run=self._run, stop_timeout_s=training.jobs.stop_s + 5)

    async def _run(self, beat: Beat) -> None:
        await every(LOOK_S, self.train_due, timeout_s=TRAINING_MAX_S, beat=beat)

    async def train_due(self) -> None:
        """Make the runs that are due, one after the other."""
        for game in self._training.source.state.learners:
            if (job := await self._due(game)) is None:
                continue
            try:
                await self._train(job)
            except RingriftError as error:
                self._failed_at[game] = self._clock()
                logger.warning("%s: %s", job.id, error)

    async def _due(self, game: str) -> Job | None:
        state, now = self._training.source.state, self._clock()
        is_free = self._training.is_allowed and not self._training.jobs.trainings
        if not is_free or not state.jobs.of_game(game, "training") or now < self._failed_at.get(game, 0.0) + RETRY_S:
            return None
        if not await asyncio.to_thread(self._host.folder.rival(game).exists) or not self._is_keeper(game):
            return None
        task = self._host.live_settings.derive(TrainingCoordinator).rival_task(state, game)
        if task is None or self._rows.get(game) == task.rows_made:
            return None
        self._rows[game] = task.rows_made
        return Job(id=f"{OWN}rival-{game}", task=task, priority=0, cores=1, attempts_max=1, queued_at=now)

    def _is_keeper(self, game: str) -> bool:
        rival = rival_beside(self._training.source.state, game, self._host.live_settings.current)
        return rival is not None and rival.node == self._host.node

    async def _train(self, job: Job) -> None:
        async def is_wanted() -> bool:
            return self._is_keeper(job.game) and self._training.jobs.trainings == [job]

        kept = self._host.folder.rival(job.game)
        async with self._training.folder_for(job):
            done = await self._training.run(job, is_wanted, {"parent": kept, "registry": None}, needs_gpu=True)
            if done is not None and self._is_keeper(job.game):  # a contest that has begun needs the net as it is
                await asyncio.to_thread(copy_whole, self._host.folder.run(job.id) / CANDIDATE, kept)
                logger.info("%s: trained the larger net for %s more steps", job.id, done.get("steps"))
