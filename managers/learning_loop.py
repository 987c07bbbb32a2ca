"""The learning loop, from selfplay to champion. Read this file first to see how a cluster learns.

    selfplay -> shards -> training -> candidate -> gauntlet -> champion -> canary games, rating
       ^                                  |
       +------ plays the next games ------+

The steps do not call each other. On the leader, each one reads the replicated state and returns the commands that are
due; pipeline.py repeats that for ever. A job's result changes the state, which makes the next step due. So all steps
run at once, for every game, and a new leader continues where the last one stopped. The recipe has their numbers:
deciders/learning/recipe.py.
"""

from collections.abc import Callable
from dataclasses import dataclass

from managers.deciders.decider_set import DeciderSet
from managers.deciders.decision import Decision
from managers.deciders.learning.promotion_controller import PromotionController
from managers.local_node import LocalNode
from managers.state.cluster_state import ClusterState

PASS_S = 1.0  # time between two passes of a controller while the state does not change
ROLLBACK_S = 5.0  # canary games are evaluated at this interval, which costs some milliseconds

type Decide = Callable[[ClusterState, float], Decision]


@dataclass(frozen=True, slots=True)
class LoopStep:
    """A step, and the service that repeats it."""

    service: str
    decide: Decide
    is_slow: bool = False  # runs in a thread and at its interval only, instead of on every change of the state
    interval_s: float = PASS_S


@dataclass(frozen=True, slots=True)
class LearningLoop:
    """The leader's steps, in the order in which a game's samples pass through them."""

    node: LocalNode
    get_deciders: Callable[[], DeciderSet]  # for the current settings
    has_usable_gpu: Callable[[], bool]
    promotions: PromotionController
    only_requested: bool  # promote and rate only the nets that users have submitted

    @property
    def steps(self) -> tuple[LoopStep, ...]:
        """The whole loop."""
        return (
            LoopStep("QUEUE_POPULATOR", self.play),
            LoopStep("TRAINING_COORDINATOR", self.train),
            LoopStep("FEEDBACK_LOOP", self.test),
            LoopStep("AUTO_PROMOTION", self.promote, is_slow=True),
            LoopStep("SHADOW_TOURNAMENT", self.watch),
            LoopStep("ROLLBACK", self.roll_back, is_slow=True, interval_s=ROLLBACK_S),
            LoopStep("RATINGS", self.rate),
        )

    def play(self, state: ClusterState, now: float) -> Decision:
        """1. Fill the free cores and GPUs with selfplay of the current net.

        The jobs write shards (ringrift_core/jobs/selfplay.py), whose games count once another node has a copy.
        """
        return self.get_deciders().populator.decide(state, now, self.node.unfit_nodes, self.node.machines)

    def train(self, state: ClusterState, now: float) -> Decision:
        """2. When enough new games have been counted, train the current net on the newest samples.

        The run (ringrift_core/jobs/training.py) adds a candidate, with which selfplay continues.
        """
        training = self.get_deciders().training
        return training.decide(state, now, has_gpu=self.has_usable_gpu(), silent=self.node.silent_nodes)

    def test(self, state: ClusterState, now: float) -> Decision:
        """3. When the newest candidate has learned enough for a test to see it, queue its gauntlet.

        It plays the baselines and the champion (ringrift_core/jobs/gauntlet.py).
        """
        return self.get_deciders().feedback.decide(state, now)

    def promote(self, state: ClusterState, now: float) -> Decision:
        """4. Check the stored games of a candidate that has passed, and make it champion. All nodes then install it."""
        return self.promotions.decide(state, now, only_requested=self.only_requested)

    def watch(self, state: ClusterState, now: float) -> Decision:
        """5. Let the champion play canary games from time to time (ringrift_core/jobs/canary.py)."""
        return self.get_deciders().shadow.decide(state, now)

    def roll_back(self, state: ClusterState, now: float) -> Decision:
        """6. Restore the champion before it, if those games show that it is weaker or fails."""
        return self.get_deciders().rollbacks.decide(state, now)

    def rate(self, state: ClusterState, now: float) -> Decision:
        """7. Rate the champion against the bundled net and the frozen ladder (ringrift_core/jobs/rating.py)."""
        only_nets = self.promotions.requested if self.only_requested else None
        return self.get_deciders().ratings.decide(state, now, only_nets)
