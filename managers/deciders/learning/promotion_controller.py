"""PromotionController: promotes a candidate that has passed its gauntlet against the current champion.

The verdict in the state names a stored gauntlet result. Before a promotion is proposed, that file is read and
`PromotionPolicy` decides again; what guest machines have trained or played must also pass verification
(`FindBlocker`). The state applies the promotion as a compare-and-set. Nothing else promotes automatically. A net that
a person has submitted is promoted even if settings hold others back; the state recognizes it by its gauntlet, so that
every leader knows.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace

from managers.deciders.decision import Decision, wait_condition
from managers.deciders.learning.feedback_loop_controller import newest_candidate
from managers.deciders.learning.starting_net import is_adapted_champion
from managers.runtime.condition import ConditionType
from managers.runtime.live_settings import LiveSettings
from managers.state.cluster_state import ClusterState
from managers.state.commands import Promote
from managers.state.records.learners import SKIPPED_GAUNTLET, Learner, NetRecord, NetStatus
from managers.state.records.tasks import GauntletTask
from ringrift_core.config.schema import Settings
from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gate.gauntlet_result import GauntletResult
from ringrift_core.evaluation.gate.thresholds import GateThresholds
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.registry import PresentState, PromotionPolicy
from ringrift_core.training.stages import TRAINED
from ringrift_core.units import DAY_S

FETCH_S = 60.0  # a gauntlet result usually arrives from the node that played it within this time
# Takes a config key and the result's stem, and may raise StorageError.
ReadResult = Callable[[str, str], GauntletResult]


@dataclass(frozen=True, slots=True)
class PromotionBlocker:
    """Why a net is not promoted although the state says that it has passed."""

    reason: str
    is_final: bool = False  # False: verification is still running


FindBlocker = Callable[[Learner, NetRecord], PromotionBlocker | None]  # must return at once


def no_blocker(_learner: Learner, _net: NetRecord) -> PromotionBlocker | None:
    """Block no promotion. This suits clusters in which nothing comes from guests."""
    return None


class PromotionController:
    """Decides which nets to promote."""

    def __init__(self, settings: LiveSettings, read_result: ReadResult, blocker: FindBlocker = no_blocker) -> None:
        self._settings = settings
        self._read_result = read_result
        self._find_blocker = blocker
        self.requested = set[str]()  # nets that had passed before a person submitted them
        self.refused = dict[str, str]()  # gauntlets that were passed but lead to no promotion, and why
        self.outdated = set[str]()  # stored first gauntlets without ablations, which have to be played again
        self._missing_since = dict[str, float]()  # gauntlets that are not here yet, and since when

    @property
    def settings(self) -> Settings:
        """The effective settings now."""
        return self._settings.current

    @property
    def _policy(self) -> PromotionPolicy:
        rates = self.settings.promotion
        thresholds = GateThresholds(rates.random_win_rate, rates.heuristic_win_rate, rates.vs_previous_win_rate)
        return PromotionPolicy(thresholds)

    def decide(self, state: ClusterState, now: float, *, only_requested: bool = False) -> Decision:
        """Promote the nets that have passed, or with `only_requested` only those that a person has submitted.

        This reads gauntlet results from disk, so do not call it on the event loop's thread.
        """
        games = () if only_requested else self.settings.active_games
        learners = state.learners.values()
        decisions = (
            self._decide_for_config(state, learner, now, is_automatic=learner.game in games) for learner in learners
        )
        return sum(decisions, Decision())

    def _decide_for_config(self, state: ClusterState, learner: Learner, now: float, *, is_automatic: bool) -> Decision:
        passed = passed_nets(learner)
        requested = [net for net in passed if self.is_user_submitted(state, net) and net.gauntlet not in self.refused]
        # A submitted net goes first, and the settings that hold back automatic promotions do not apply to it.
        if not requested:
            if not is_automatic:
                return Decision()
            if self.settings.promotion.skip_gauntlet:
                return self._promote_untested(learner)
            if not passed:
                return Decision()
            reason = self._hold_reason(learner, passed[-1], now)
            if reason is not None:
                return Decision(waits=(wait_condition(learner.game, "promotion", reason, is_stuck=True),))

        net = (requested or passed)[-1]
        decision = self._decide_promotion(state, learner, net, now)
        if net.gauntlet is not None and any(wait.type is ConditionType.WORK_STUCK for wait in decision.waits):
            self.refused[net.gauntlet] = decision.waits[0].message

        if not decision.commands and not requested:
            # Verification may take longer than a gauntlet, and then the newest net would always be waiting for it.
            verified = (older for older in reversed(passed[:-1]) if self._find_blocker(learner, older) is None)
            fallback = next(verified, None)
            if fallback is not None:
                fallback_decision = self._decide_promotion(state, learner, fallback, now)
                if fallback_decision.commands:
                    return fallback_decision
        return decision

    def is_user_submitted(self, state: ClusterState, net: NetRecord) -> bool:
        """Whether a person has submitted a net that has passed."""
        gauntlet = state.jobs.find_finished_gauntlet(net.sha256, net.gauntlet)
        task = None if gauntlet is None else gauntlet.task
        return net.sha256 in self.requested or (isinstance(task, GauntletTask) and task.form.asked)

    def _decide_promotion(self, state: ClusterState, learner: Learner, net: NetRecord, now: float) -> Decision:
        """Promote a net if its stored gauntlet result confirms the pass. Otherwise return the reason for waiting."""
        stem = net.gauntlet or ""
        try:
            result = self._read_result(learner.game, stem)
        except StorageError as error:
            is_late = now - self._missing_since.setdefault(stem, now) >= FETCH_S
            reason = f"the gauntlet result cannot be read: {error}"
            return Decision(waits=(wait_condition(learner.game, "promotion", reason, is_stuck=is_late),))

        # The verdict in the state is only a node's report, so apply the policy to the games themselves.
        context = build_promotion_context(learner)
        if learner.champion is not None and result.candidate.sims == TRAINED.test_sims:
            context = replace(context, sims=TRAINED.test_sims)
        if not result.isolates_net:
            self.outdated.add(stem)
        decision = self._policy.decide(result, context)
        if not decision.promoted or decision.candidate != net.sha256:
            return Decision(waits=(wait_condition(learner.game, "promotion", decision.reason, is_stuck=True),))
        if (blocker := self._find_blocker(learner, net)) is not None:
            wait = wait_condition(learner.game, "promotion", blocker.reason, is_stuck=blocker.is_final)
            return Decision(waits=(wait,))

        payload = Promote(
            game=learner.game,
            candidate=net.sha256,
            expected=decision.replaces,
            how="gate",
            evidence=net.gauntlet,
            reason=decision.reason,
        )
        if is_adapted_champion(state, learner.game, net):
            payload = payload.model_copy(update={"restarts_training": True})
        return Decision((payload,))

    def _promote_untested(self, learner: Learner) -> Decision:
        net = newest_candidate(learner)
        if net is None or net.status is not NetStatus.UNJUDGED or net.sha256 in learner.blocked:
            return Decision()
        if (blocker := self._find_blocker(learner, net)) is not None:
            wait = wait_condition(learner.game, "promotion", blocker.reason, is_stuck=blocker.is_final)
            return Decision(waits=(wait,))
        payload = Promote(
            game=learner.game,
            candidate=net.sha256,
            expected=learner.champion,
            how="manual",
            reason=SKIPPED_GAUNTLET,
            is_automatic=True,
        )
        return Decision((payload,))

    def _hold_reason(self, learner: Learner, net: NetRecord, now: float) -> str | None:
        promotion = self.settings.promotion
        if not promotion.auto_promote:
            return (
                "a net has passed, but promotion.auto_promote (RINGRIFT_AUTO_PROMOTE) is false; promote it with "
                f"`ringrift promote --game {learner.game} --model models/versions/{net.sha256}.pth`"
            )
        recent_count = count_recent_promotions(learner, now)
        if promotion.max_promotions_per_day is not None and recent_count >= promotion.max_promotions_per_day:
            return (
                f"the limit of {recent_count} promotions in 24 hours has been reached "
                "(promotion.max_promotions_per_day)"
            )
        return None


def count_recent_promotions(learner: Learner, now: float) -> int:
    """Count the promotions that `promotion.max_promotions_per_day` limits: those by the gate in the last 24 hours."""
    return sum(reign.kind == "gate" and now - reign.at < DAY_S for reign in learner.reigns)


def newest_passed_net(learner: Learner) -> NetRecord | None:
    """The newest net that has passed against the current champion."""
    return next(reversed(passed_nets(learner)), None)


def passed_nets(learner: Learner) -> tuple[NetRecord, ...]:
    """The nets that have passed against the current champion, the newest last."""
    return tuple(
        net
        for net in learner.nets.values()
        if net.status is NetStatus.PASSED and net.against == learner.champion and net.sha256 not in learner.blocked
    )


def build_promotion_context(learner: Learner) -> PresentState:
    """The champion, the blocked nets and the rules as they are now, for PromotionPolicy."""
    return PresentState(
        key=ConfigKey.parse(learner.game),
        champion=learner.champion,
        rules_digest=RULES_DIGEST,
        blocked=frozenset(learner.blocked),
    )
