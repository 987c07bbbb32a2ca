"""ShadowTournament: queues canary jobs, in which the champion plays the one before it and the heuristic.

Right after a promotion one batch has enough games to detect a disaster; smaller tournaments follow at intervals. Their
games decide rollbacks and keep the ratings fresh. Canary jobs of a former champion are cancelled, so that the new
one does not wait for them. When the results of a guest are withdrawn, the champion may have depended on them, so it
plays the first batch again.
"""

from managers.audit.canary_games import GetWithdrawn
from managers.deciders.decision import Decision, backoff_condition, wait_condition
from managers.deciders.learning.evaluation_budget import canary_interval_s
from managers.state.cluster_state import ClusterState
from managers.state.commands import Cancel, Enqueue
from managers.state.records.adopted_nets import is_bundled_net
from managers.state.records.learners import Learner
from managers.state.records.tasks import CanaryTask
from managers.state.reducers.apply_command import derive_seed
from ringrift_core.config.schema import Settings
from ringrift_core.game.config_key import ConfigKey

CANARY_PRIORITY = 90


class ShadowTournament:
    """Decides which canary jobs to queue and to cancel."""

    def __init__(self, settings: Settings, withdrawn: GetWithdrawn = dict) -> None:
        self._settings = settings
        self._withdrawn = withdrawn

    def decide(self, state: ClusterState, now: float) -> Decision:
        """Queue the canary jobs that are due, and cancel those of former champions."""
        return sum((self._decide_canary_jobs(state, game, now) for game in self._settings.active_games), Decision())

    def _decide_canary_jobs(self, state: ClusterState, game: str, now: float) -> Decision:
        learner = state.learner(game)
        reign = learner.current_reign
        opponents = canary_opponents(learner)
        canaries = state.jobs.active_for_game(game, "canary")
        if reign is None or not opponents or canaries:
            return Decision(tuple(
                Cancel(job=job.id, reason="the tested net is no longer champion")
                for job in canaries if isinstance(job.task, CanaryTask) and job.task.model != learner.champion
            ))  # fmt: skip

        pause = backoff_condition(state, game, "canary", now, self._settings.safety.max_consecutive_failures)
        if pause is not None:
            return Decision(waits=(pause,))
        games_left = self._initial_canary_games_left(learner, now)
        left_s = 0.0 if games_left else self._due_in_s(state, learner, now)
        if left_s > 0:
            reason = f"the next check of the champion starts in {left_s:.0f} s"
            return Decision(waits=(wait_condition(game, "canary", reason),))

        task = CanaryTask(
            game=game,
            model=reign.sha256,
            opponents=opponents,
            games=self._games_per_opponent(learner, games_left, len(opponents)),
            number=learner.canaries,
            seed=derive_seed(f"{self._settings.seed}/canary/{game}", reign.seq),
            search=reign.search,
        )
        attempts = self._settings.jobs.attempts_max
        return Decision((Enqueue(task=task, priority=CANARY_PRIORITY, attempts_max=attempts),))

    def _initial_canary_games_left(self, learner: Learner, now: float) -> int:
        """Return how many games remain of the first batch after a promotion, or after the latest withdrawal."""
        players = ConfigKey.parse(learner.game).players
        since = max((at for at in self._withdrawn().values() if at <= now), default=0.0)
        blocks = sum(len(batch.wins) for batch in learner.seen if batch.at >= since)
        return max(0, self._settings.evaluation.proving_games - players * blocks)

    def _due_in_s(self, state: ClusterState, learner: Learner, now: float) -> float:
        if learner.canary_at is None:
            return 0.0
        return learner.canary_at + canary_interval_s(state, self._settings, learner.game) - now

    def _games_per_opponent(self, learner: Learner, games_left: int, opponents: int) -> int:
        """Divide `games_left` among the opponents, rounding up to the configured minimum and to whole blocks."""
        players = ConfigKey.parse(learner.game).players
        games = max(self._settings.evaluation.shadow_games_per_config, -(-games_left // opponents))
        return -(-games // players) * players


def canary_opponents(learner: Learner) -> tuple[str, ...]:
    """The champion's opponents: the one before it, and the heuristic if its score against that was measured."""
    if is_bundled_net(learner, learner.champion):  # its strength is known
        return ()
    opponents = []
    if learner.rollback_target:
        opponents.append(learner.rollback_target)
    if learner.baselines:
        opponents.append("heuristic")
    return tuple(opponents)
