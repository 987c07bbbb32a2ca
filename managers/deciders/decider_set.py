"""DeciderSet: the deciders that remember nothing between passes, so a node rebuilds them when settings change."""

from collections.abc import Callable, Mapping

from managers.deciders.learning.feedback_loop_controller import FeedbackLoopController
from managers.deciders.learning.rating_scheduler import RatingScheduler
from managers.deciders.learning.rollback_manager import RollbackManager
from managers.deciders.learning.shadow_tournament import ShadowTournament
from managers.deciders.scheduling.gauntlet_splitter import GauntletSplitter
from managers.deciders.scheduling.job_dispatcher import Dispatcher
from managers.deciders.scheduling.queue_populator import QueuePopulator
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.state.records.learners import Learner, NetRecord
from ringrift_core.config.schema import Settings


class DeciderSet:
    """The deciders for one revision of the settings."""

    def __init__(
        self,
        settings: Settings,
        is_refuted: Callable[[Learner, NetRecord], bool],
        withdrawn_since: Callable[[], Mapping[str, float]],
        quarantined: Callable[[], Mapping[str, str]],
    ) -> None:
        self.scheduler = SelfplayScheduler(settings)
        self.populator = QueuePopulator(settings, self.scheduler)
        self.training = TrainingCoordinator(settings)
        self.feedback = FeedbackLoopController(settings, is_refuted)
        self.shadow = ShadowTournament(settings, withdrawn_since)
        self.ratings = RatingScheduler(settings)
        self.dispatcher = Dispatcher(settings, self.scheduler, quarantined)
        self.splitter = GauntletSplitter(settings, self.scheduler)
        self.rollbacks = RollbackManager(settings, withdrawn_since)
