"""FeedbackLoopController: queues gauntlets of the newest net, and cancels outdated ones.

Learning does not wait for verdicts: the newest net gets a gauntlet when the plan says so, unless matches have taken
their share of the time. Gauntlets that ended without a verdict or met a former champion are repeated.
"""

from collections.abc import Callable, Iterator
from math import ceil

from managers.deciders.decision import Decision, backoff_condition, wait_condition
from managers.deciders.learning.evaluation_budget import (
    COOLDOWN_S_MAX,
    gauntlet_cooldown_s,
    gauntlet_time_share,
    learning_owed_s,
)
from managers.deciders.learning.final_tests import final_test_at, would_delay_final_test
from managers.deciders.learning.game_samples import trace_lineage
from managers.deciders.learning.recipe import FULL_TIME_SHARE, Plan, current_plan
from managers.state.cluster_state import ClusterState
from managers.state.commands import Cancel, CommandPayload, QueueGauntlet
from managers.state.reason_messages import net_status_reason
from managers.state.records.jobs import JobStatus
from managers.state.records.learners import Learner, NetRecord, NetStatus
from managers.state.records.tasks import GauntletOptions, GauntletTask
from managers.state.reducers.apply_command import derive_seed
from ringrift_core.config.schema import Settings
from ringrift_core.players.names import NET_SIMS

GAUNTLET_PRIORITY = 80


class FeedbackLoopController:
    """Decides which gauntlets to queue again and to cancel."""

    def __init__(
        self, settings: Settings, is_refuted: Callable[[Learner, NetRecord], bool] = lambda _learner, _net: False
    ) -> None:
        """`is_refuted` tells whether the verdict on a net has failed verification (gauntlet_verifier.py)."""
        self._settings = settings
        self._is_refuted = is_refuted

    def decide(self, state: ClusterState, now: float) -> Decision:
        """Cancel outdated gauntlets and queue those that are due."""
        decision = Decision()
        for game in self._settings.active_games:
            learner = state.learner(game)
            decision += Decision(tuple(self._cancel_outdated(state, learner)))
            decision += self._queue_due_gauntlet(state, learner, now)
        return decision

    def _queue_due_gauntlet(self, state: ClusterState, learner: Learner, now: float) -> Decision:
        """Queue a gauntlet for the newest candidate if it has no valid verdict against the current champion."""
        net = newest_candidate(learner)
        if net is None or self._settings.promotion.skip_gauntlet:
            return Decision()
        gauntlets = state.jobs.active_for_game(learner.game, "gauntlet")
        if any(isinstance(job.task, GauntletTask) and job.task.candidate == net.sha256 for job in gauntlets):
            return Decision()
        is_stale = net.status is NetStatus.PASSED and net.against != learner.champion
        is_refuted = net.status in {NetStatus.PASSED, NetStatus.NOT_PASSED} and self._is_refuted(learner, net)
        if not is_stale and not is_refuted and net.status is not NetStatus.UNJUDGED:
            return Decision()

        # The net needs a gauntlet, but failures, running evaluations and the time share can delay it.
        pause = backoff_condition(state, learner.game, "gauntlet", now, self._settings.safety.max_consecutive_failures)
        if pause is not None:
            return Decision(waits=(pause,))
        if any(job.status is not JobStatus.QUEUED for job in gauntlets):
            return Decision()  # an earlier net is still being tested
        plan = current_plan(state, self._settings, learner.game)
        is_first_attempt = net.status is NetStatus.UNJUDGED and net.aborted is None
        if reason := self._explain_delay(state, learner, plan, now, is_first_attempt=is_first_attempt):
            return Decision(waits=(wait_condition(learner.game, "gauntlet", reason),))

        seed = derive_seed(f"{self._settings.seed}/gauntlet/{net.sha256}", state.seq)
        options = gauntlet_options(self._settings, plan.test_sims.value)
        payload = QueueGauntlet(game=learner.game, candidate=net.sha256, seed=seed, form=options)
        if is_stale:
            reason = "the champion has changed"
        elif is_refuted:
            reason = "its gauntlet failed verification"
        else:
            reason = net_status_reason(net)
        waits = (wait_condition(learner.game, "gauntlet", f"tested again: {reason}"),) if reason else ()
        return Decision((payload,), waits)

    def _explain_delay(
        self, state: ClusterState, learner: Learner, plan: Plan, now: float, *, is_first_attempt: bool
    ) -> str:
        """Return why the time is better spent on learning than on a gauntlet, or "" if it is not."""
        untested_since = trace_lineage(learner).untested_since
        if untested_since is not None and untested_since <= final_test_at(state, learner.game, now):
            return ""
        if is_first_attempt and would_delay_final_test(state, learner.game, now):
            return "the next gauntlet is the last of this rental, and starts when training for it has ended"
        if is_first_attempt and (missing_draws := plan.draws_until_test.value):
            return f"the next gauntlet starts when the net has trained on {missing_draws:,} more samples"

        share = gauntlet_time_share(state, learner.game, self._settings.evaluation.time_share)
        ratings = state.jobs.active_for_game(learner.game, "rating")
        is_rating = any(job.started_at is not None and now < job.started_at + COOLDOWN_S_MAX for job in ratings)
        if share < FULL_TIME_SHARE and is_rating:  # on a large board, a rating may take as long as the next gauntlet
            return "the next gauntlet follows the rating of the champion"
        cause = f"because gauntlets and ratings may use only {share:.0%} of the time"
        if (cooldown_s := gauntlet_cooldown_s(state, learner.game, share, now)) > 0:
            return f"the next gauntlet starts in {cooldown_s:.0f} s, {cause}"
        if is_first_attempt and (owed_s := learning_owed_s(state, self._settings, learner.game, now)):
            return f"the next gauntlet starts after {ceil(owed_s / 60)} more core-minutes of learning, {cause}"
        return ""

    def _cancel_outdated(self, state: ClusterState, learner: Learner) -> Iterator[CommandPayload]:
        """Cancel gauntlets against a former champion, and queued gauntlets that a newer candidate supersedes."""
        newest = newest_candidate(learner)
        for job in state.jobs.active_for_game(learner.game, "gauntlet"):
            if not isinstance(job.task, GauntletTask) or job.task.form.dry_run:
                continue
            if job.task.champion != learner.champion:
                yield Cancel(job=job.id, reason="the champion changed, so this gauntlet is out of date")
            elif job.task.form.asked:
                continue  # a person has requested this gauntlet
            elif job.status is JobStatus.QUEUED and newest is not None and job.task.candidate != newest.sha256:
                yield Cancel(job=job.id, reason="a newer candidate will be tested instead")


def newest_candidate(learner: Learner) -> NetRecord | None:
    """The latest net that a training job of this cluster made."""
    trained_nets = [net for net in learner.nets.values() if net.job is not None]
    return trained_nets[-1] if trained_nets else None


def gauntlet_options(settings: Settings, sims: int = NET_SIMS) -> GauntletOptions:
    """The thresholds, games and priority of a candidate's gauntlet, from the settings."""
    evaluation = settings.evaluation
    promotion = settings.promotion
    return GauntletOptions(
        games=evaluation.games,
        games_max=evaluation.games_max,
        random=promotion.random_win_rate,
        heuristic=promotion.heuristic_win_rate,
        champion=promotion.vs_previous_win_rate,
        anchors_max=evaluation.anchors_max,
        priority=GAUNTLET_PRIORITY,
        attempts_max=settings.jobs.attempts_max,
        sims=sims,
    )
