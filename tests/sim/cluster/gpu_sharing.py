"""How the jobs of a simulated node share its GPUs, by the rules of ringrift_core/jobs/runtime/gpu_priority.py.

A run on one GPU leaves selfplay a tenth of it; the ranks of a larger one leave nothing. A match runs part of the time
beside training, and is one more process beside selfplay. That selfplay also fills the gaps of a run that waits for its
core is not modelled.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from ringrift_core.jobs.runtime.gpu_priority import REST_RATIO
from ringrift_core.jobs.runtime.selfplay_quota import SPEED_TARGET
from ringrift_core.players.names import NET_SIMS
from tests.sim.cluster.machine_speeds import Workload

if TYPE_CHECKING:
    from tests.sim.cluster.fake_node import FakeNode, JobAttempt

MATCH_SHARE = 1 / (1 + REST_RATIO) / 2  # of a training GPU: while a match is not resting, both get equal time slices
SLICE_S = 20.0  # between two updates of a match's speed


class GpuSharing:
    """The claims of training and matches on a node's GPUs; selfplay gets the rest."""

    def __init__(self, node: "FakeNode") -> None:
        self._node = node
        self._training: dict[JobAttempt, int] = {}  # GPUs on which each is making steps
        self._shares: dict[JobAttempt, float] = {}  # of those GPUs
        self._matches: dict[JobAttempt, float] = {}  # share of a GPU that each gets beside selfplay

    @property
    def selfplay_share(self) -> float:
        claimed = sum(gpus * self._shares[attempt] for attempt, gpus in self._training.items())
        claimed += sum(self._matches.values())
        return max(0.0, 1 - claimed / self._node.gpus) if self._node.gpus else 1.0

    def training_speed(self, attempt: "JobAttempt") -> float:
        """Relative to a run that has its GPUs to itself."""
        if not self._is_full:
            return self._shares[attempt]
        share = min(self._shares[attempt], 1 - MATCH_SHARE * bool(self._matches))
        return share * self._node.gpus / sum(self._training.values())

    @property
    def _is_full(self) -> bool:
        return 0 < self._node.gpus <= sum(self._training.values())

    def start_steps(self, attempt: "JobAttempt", gpus: int, *, is_ddp: bool = False) -> None:
        self._node.catch_up()
        self._training[attempt] = gpus
        self._shares[attempt] = SPEED_TARGET if gpus == 1 and not is_ddp else 1.0

    def release(self, attempt: "JobAttempt") -> None:
        self._node.catch_up()
        self._training.pop(attempt, None)
        self._shares.pop(attempt, None)
        self._matches.pop(attempt, None)

    def play_match(self, attempt: "JobAttempt", games: int, work: Workload, sims: int = NET_SIMS) -> Iterator[float]:
        """Yields the seconds that pass."""
        self._node.catch_up()
        self._matches[attempt] = self._node.machines.match_share(work)
        gpu_s = self._node.machines.match_s(games, work, sims)
        slice_s = SLICE_S * self._node.sim.plan.coarseness
        while gpu_s > 0:
            share = self._matches[attempt]
            if self._is_full:
                share = min(share, MATCH_SHARE / len(self._matches))
            yield min(slice_s, gpu_s / share)
            gpu_s -= slice_s * share
