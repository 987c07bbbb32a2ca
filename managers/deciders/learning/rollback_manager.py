"""RollbackManager: restores the previous champion when games show that the current one is weaker or fails too often.

`RollbackPolicy` gets the champion's canary games and the failed games of its jobs; its test is valid after any number
of games. The state applies the rollback as a compare-and-set and blocks the digest of the replaced net.

A guest can invent games, so where guests may run canaries, the test must also fail without any one guest's games.
"""

from collections.abc import Iterable, Mapping
from dataclasses import asdict
from datetime import UTC, datetime

from managers.audit.canary_games import GetWithdrawn, exclude_guest_games, leave_one_guest_out
from managers.audit.trust import TrustPolicy
from managers.deciders.decision import Decision, wait_condition
from managers.state.cluster_state import ClusterState
from managers.state.commands import RollBack, SuspendAutoRollbacks
from managers.state.records.learners import Learner, RollbackRecord
from managers.state.records.rating_lookups import elo_at_promotion
from ringrift_core.config.schema import Settings
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import (
    Action,
    Baseline,
    CanaryBlock,
    JobReport,
    Observations,
    RollbackDecision,
    RollbackEvent,
    RollbackPolicy,
    RollbackThresholds,
    Trigger,
)

VERSION_MIN = 1  # the rollback history gives an untrained net this version


class RollbackManager:
    """Decides which champions to roll back."""

    def __init__(self, settings: Settings, withdrawn: GetWithdrawn = dict) -> None:
        self._settings = settings
        self._withdrawn = withdrawn
        limits = settings.rollback
        self.thresholds = RollbackThresholds(
            elo_drop_threshold=limits.elo_drop_threshold,
            elo_drop_window_hours=limits.elo_drop_window_hours,
            win_rate_drop_threshold=limits.win_rate_drop_threshold,
            error_rate_threshold=limits.error_rate_threshold,
            min_games_for_evaluation=limits.min_games_for_evaluation,
            settling_seconds=limits.settling_seconds,
        )
        self._policy = RollbackPolicy(self.thresholds)

    def decide(self, state: ClusterState, now: float) -> Decision:
        """Roll back the champions whose games call for it. This takes some milliseconds per configuration."""
        return sum((self._decide_game(state, game, now) for game in self._settings.active_games), Decision())

    def should_rollback(
        self, learner: Learner, now: float, thresholds: RollbackThresholds | None = None
    ) -> RollbackDecision | None:
        """The policy's decision about the current champion; None without a champion."""
        if learner.current_reign is None:
            return None
        policy = self._policy if thresholds is None else RollbackPolicy(thresholds)
        return policy.should_rollback(collect_canary_observations(learner), utc_datetime(now))

    def rollback(self, learner: Learner, trigger: Trigger, reason: str, to: str | None = None) -> RollBack | None:
        """Build the command that replaces the champion by `to`, which defaults to the previous champion.

        Return None if there is no champion or no net to return to.
        """
        target = to or learner.rollback_target
        if learner.champion is None or target is None:
            return None
        return RollBack(game=learner.game, expected=learner.champion, to=target, trigger=trigger.value, reason=reason)

    def _decide_game(self, state: ClusterState, game: str, now: float) -> Decision:
        learner = exclude_guest_games(state.learner(game), self._withdrawn())
        if learner.current_reign is None:
            return Decision()
        if not self._policy.shows_degradation(collect_canary_observations(learner), utc_datetime(now)):
            return Decision()
        decision = self.should_rollback(learner, now)
        if decision is None or decision.action is Action.KEEP:
            return Decision()

        if unconfirmed := self._unconfirmed_reason(state, learner, now):
            wait = wait_condition(game, "rollback", f"{decision.reason}; {unconfirmed}", is_stuck=True)
            return Decision(waits=(wait,))
        if not self._settings.rollback.enabled or learner.held:
            reason = learner.held or "rollback.enabled is false"
            return Decision(waits=(wait_condition(learner.game, "rollback", f"{decision.reason}; {reason}"),))
        if decision.action is Action.HALT or decision.trigger is None:
            return Decision((SuspendAutoRollbacks(game=learner.game, reason=decision.reason),))

        payload = self.rollback(learner, decision.trigger, decision.reason)
        assert payload is not None, "the policy holds where there is nothing to go back to"
        metrics = {name: None if value is None else float(value) for name, value in asdict(decision.statistics).items()}
        return Decision((payload.model_copy(update={"metrics": metrics}),))

    def _unconfirmed_reason(self, state: ClusterState, learner: Learner, now: float) -> str:
        """Why the games that call for a rollback cannot be relied on yet; "" if they can."""
        trust = TrustPolicy.from_settings(self._settings)
        origins = state.guest_origins(learner.game)
        guests_may_play = any(not trust.refusal_reason(origin, "canary") for origin in origins)
        # The state forgets the origins of some former guests, and a restore those of all.
        guests_have_played = any(games.node is not None and state.is_guest(games.node) for games in learner.job_games)
        if not (guests_may_play or guests_have_played):
            return ""
        for guest, others in leave_one_guest_out(learner, state.is_guest):
            observations = collect_canary_observations(others)
            if self._policy.should_rollback(observations, utc_datetime(now)).action is Action.KEEP:
                source = f"the games of {guest}" if guest else "games from a machine that is no longer known"
                return (
                    f"the case for a rollback depends on {source}, so the champion stays until other machines "
                    "confirm the result. To roll back now, run `ringrift promote --rollback --game "
                    f"{learner.game}`"
                )
        return ""


def collect_canary_observations(learner: Learner) -> Observations:
    """The canary games, failed games and baselines of the current champion, for RollbackPolicy."""
    reign = learner.current_reign
    assert reign is not None, "without a champion nothing is observed"
    opponents = {learner.rollback_target, *(baseline.opponent for baseline in learner.baselines)}
    return Observations(
        key=ConfigKey.parse(learner.game),
        production=reign.sha256,
        previous=learner.rollback_target,
        installed_at=utc_datetime(reign.at),
        baselines=tuple(Baseline(baseline.opponent, baseline.blocks) for baseline in learner.baselines),
        blocks=tuple(
            CanaryBlock(reign.sha256, utc_datetime(seen.at), seen.opponent, won)
            for seen in learner.seen
            if seen.opponent in opponents
            for won in seen.wins
        ),
        jobs=tuple(JobReport(reign.sha256, utc_datetime(job.at), job.games, job.failed) for job in learner.job_games),
        rollbacks=tuple(utc_datetime(rollback.at) for rollback in learner.rollbacks if rollback.trigger != "manual"),
    )


def get_rollback_history(
    learners: Iterable[Learner],
    versions: Mapping[str, int] | None = None,
    model_id: str | None = None,
    limit: int | None = None,
) -> tuple[RollbackEvent, ...]:
    """Return the rollbacks of the learners, newest first. `model_id` restricts them to one configuration.

    `versions` maps digests to version numbers. A net that it lacks is numbered by its generation.
    """
    chosen = (learner for learner in learners if model_id in {None, learner.game})
    events = [
        _build_rollback_event(learner, rollback, versions or {}) for learner in chosen for rollback in learner.rollbacks
    ]
    events.sort(key=lambda event: event.timestamp, reverse=True)
    return tuple(events[:limit])


def utc_datetime(at: float) -> datetime:
    """A datetime from the state's unix seconds."""
    return datetime.fromtimestamp(at, UTC)


def _build_rollback_event(learner: Learner, rollback: RollbackRecord, versions: Mapping[str, int]) -> RollbackEvent:
    return RollbackEvent(
        model_id=learner.game,
        from_version=versions.get(rollback.from_sha256) or learner.net_version(rollback.from_sha256) or VERSION_MIN,
        from_sha256=rollback.from_sha256,
        to_version=versions.get(rollback.to_sha256) or learner.net_version(rollback.to_sha256) or VERSION_MIN,
        to_sha256=rollback.to_sha256,
        reason=rollback.reason or "no reason given",
        trigger=Trigger(rollback.trigger),
        metrics_before={"elo": elo_at_promotion(learner, rollback.from_sha256, rollback.seq), **rollback.metrics},
        metrics_after={"elo": elo_at_promotion(learner, rollback.to_sha256, rollback.seq)},
        timestamp=utc_datetime(rollback.at),
        success=True,
    )
