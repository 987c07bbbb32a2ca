"""ManualRollback: rolls a champion back on request, and serves queries about rollbacks.

    result = await pipeline.rollback.rollback_model("square8_2p", to_version=3, reason="Manual override")

A model id is a config key; net_versions.py decides which net a version means.
"""

import asyncio
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from functools import partial

from managers.deciders.learning.rollback_manager import RollbackManager
from managers.promotion.installer import ModelInstaller
from managers.promotion.net_versions import DIGEST_DIGITS, NetVersionResolver
from managers.promotion.records import RollbackResult
from managers.runtime.cancellation import await_unless_impossible
from managers.runtime.live_settings import LiveSettings
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import RollBack, SetBaseline
from managers.state.ports import LeaderAwareConsensus
from managers.state.proposer import Proposer
from managers.state.records.learners import Learner, UserEloBaseline
from ringrift_core.errors import InvalidArgumentError, PreconditionError, StorageError
from ringrift_core.evaluation.ratings.estimates import ELO_MAX
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import RollbackEvent, RollbackThresholds, Trigger

WRITE_S = 10.0  # time limit for writing a rollback, while the connection of the request stays open
BASELINE = "baseline"  # name of the metrics that `set_baseline` stores
INSTALL_S = 3.0  # wait for a new champion's installation; together with WRITE_S, less than a client waits


class ManualRollback:
    """Rolls champions back for users, and serves their queries about rollbacks and baselines."""

    def __init__(
        self,
        settings: LiveSettings,
        consensus: LeaderAwareConsensus[ClusterState, CommandResult],
        proposer: Proposer,
        installer: ModelInstaller,
        clock: Callable[[], float],
    ) -> None:
        """Prepare rollbacks in the cluster of `consensus`. `clock` gives the node's time in unix seconds."""
        self._consensus = consensus
        self._proposer = proposer
        self._installer = installer
        self._clock = clock
        self._settings = settings

    @property
    def _rollback_manager(self) -> RollbackManager:
        return self._settings.derive_cached(RollbackManager)

    @property
    def thresholds(self) -> RollbackThresholds:
        """The thresholds of automatic rollbacks, from the settings."""
        return self._rollback_manager.thresholds

    def should_rollback(self, model_id: str, thresholds: RollbackThresholds | None = None) -> tuple[bool, str]:
        """Return whether the champion should be rolled back, and why or why not. Blocks for some milliseconds."""
        learner = self._learner(model_id)
        thresholds = thresholds or self.thresholds
        decision = self._rollback_manager.should_rollback(learner, self._clock(), thresholds)
        if decision is None:
            return False, f"{model_id} has no champion"

        # A user's baseline can call for a rollback that the automatic rules do not.
        baseline = self.baseline_elo(learner.game)
        rating = learner.rating(learner.champion)
        if not decision.should_roll_back and baseline is not None and rating is not None and rating.bound != "lower":
            drop_elo = baseline - rating.elo
            if drop_elo - rating.margin > thresholds.elo_drop_threshold:
                reason = f"the champion's Elo is {rating.elo:.0f}, which is {drop_elo:.0f} below its recorded baseline"
                return True, reason
        return decision.should_roll_back, decision.reason

    def baseline_elo(self, model_id: str) -> float | None:
        """Return the Elo that `set_baseline` last stored for the champion. Reads the disk.

        Returns None if there is no baseline, or if it is not comparable with the current ratings.
        """
        learner = self._learner(model_id)
        net = None if learner.champion is None else learner.nets.get(learner.champion)
        if net is not None and net.user_baseline is not None:
            baseline = net.user_baseline
            return baseline.elo if learner.is_elo_comparable(baseline.search, baseline.scale) else None

        # A baseline that never reached the state is in the registry of the node that received it.
        key = ConfigKey.parse(model_id)
        registry = self._installer.registry
        production_net = registry.production(key)
        if production_net is None or production_net.sha256 != learner.champion or not learner.is_elo_comparable(1):
            return None
        baselines = [
            entry.values[BASELINE]
            for entry in registry.metrics(key, production_net.version)
            if BASELINE in entry.values
        ]
        return _read_elo(baselines[-1]) if baselines and isinstance(baselines[-1], Mapping) else None

    async def rollback_model(
        self, model_id: str, to_version: int | None = None, reason: str = "", to_sha256: str | None = None
    ) -> RollbackResult:
        """Make a former champion the champion again, and block the digest of the net that it replaces.

        `to_version` or the first digits of `to_sha256` name the former champion; without them it is the previous one.
        An impossible rollback returns `success=False`. Raises InvalidArgumentError without a reason, or for an unknown
        or ambiguous version. Raises StorageError when the rollback cannot be written: it is not retried, but a slow
        disk may still have written it, which the history shows.
        """
        if not reason.strip():
            raise InvalidArgumentError("a manual rollback needs a reason")
        learner = self._learner(model_id)
        versions = await asyncio.to_thread(NetVersionResolver, learner, self._installer.registry)
        target = versions.resolve_digest(to_version, to_sha256)
        if refusal := _refusal_reason(learner, target):
            return RollbackResult(model_id=model_id, success=False, reason=reason, failure_reason=refusal)

        payload = self._rollback_manager.rollback(learner, Trigger.MANUAL, reason, target)
        assert payload is not None, "the game has a champion and a target"
        response = await self._propose_with_timeout(payload)
        path = await self._installer.wait_installed(learner.game, payload.to) if response.accepted else None
        failure = self._installer.describe_failure(learner.game, payload.to) if response.accepted else response.reason
        return RollbackResult(
            model_id=model_id,
            success=response.accepted,
            from_version=versions.generations.get(payload.expected),
            from_sha256=payload.expected,
            to_version=versions.generations.get(payload.to),
            to_sha256=payload.to,
            reason=reason,
            failure_reason=failure,
            canonical_path=path,
        )

    async def get_rollback_history(
        self, model_id: str | None = None, limit: int | None = None
    ) -> tuple[RollbackEvent, ...]:
        """Return the rollbacks of a configuration, or of all without a model id, newest first."""
        learners = tuple(self._consensus.state.learners.values()) if model_id is None else (self._learner(model_id),)
        return (await asyncio.to_thread(self._installer.rollback_history, learners))[:limit]

    async def set_baseline(self, model_id: str, metrics: Mapping[str, object]) -> None:
        """Store metrics of the production net with its version, as a baseline.

        Raises PreconditionError without such a net. Its `elo` counts for `should_rollback` and the baseline metric of
        every node. Automatic rollbacks ignore it. Raises StorageError if the cluster's state cannot be written.
        """
        key = ConfigKey.parse(model_id)
        champion = self._learner(model_id).champion
        if champion is not None:  # it may have been promoted a moment ago
            await self._installer.wait_installed(str(key), champion, INSTALL_S)
        registry = self._installer.registry
        production_net = await asyncio.to_thread(registry.production, key)
        if production_net is None:
            raise PreconditionError(f"{model_id} has no production net")
        now = datetime.fromtimestamp(self._clock(), UTC)
        await asyncio.to_thread(
            partial(registry.set_metrics, key, production_net.version, {BASELINE: dict(metrics)}, now)
        )

        # Share the baseline with the other nodes.
        learner = self._learner(model_id)
        search = learner.rated_search if learner.ratings else self._consensus.state.search_version
        baseline = UserEloBaseline(elo=_read_elo(metrics), search=search, scale=learner.elo_scale)
        result = await self._propose_with_timeout(
            SetBaseline(game=str(key), sha256=production_net.sha256, baseline=baseline)
        )
        if not result.accepted:
            raise PreconditionError(f"the baseline of {key} was stored only on this node: {result.reason}")

    async def _propose_with_timeout(self, payload: RollBack | SetBaseline) -> CommandResult:
        try:
            proposal = self._proposer.propose(payload)
            return await await_unless_impossible(proposal, lambda: self._consensus.write_problem, WRITE_S)
        except TimeoutError as error:
            if isinstance(payload, SetBaseline):
                raise StorageError(f"the baseline of {payload.game} could not be shared ({error}); try again") from None
            raise StorageError(
                f"the rollback of {payload.game} could not be saved ({error}); check the history, then try again"
            ) from None

    def _learner(self, model_id: str) -> Learner:
        return self._consensus.state.learner(str(ConfigKey.parse(model_id)))


def _read_elo(metrics: Mapping[str, object]) -> float | None:
    elo = metrics.get("elo")
    return float(max(-ELO_MAX, min(ELO_MAX, elo))) if isinstance(elo, int | float) else None


def _refusal_reason(learner: Learner, target: str | None) -> str:
    """Return why a rollback to a net, or to the previous champion, is impossible. Returns "" if it is possible."""
    if learner.champion is None:
        return f"{learner.game} has no champion"
    if target is None:
        return "" if learner.rollback_target else f"{learner.game} has no unblocked former champion"
    if target == learner.champion:
        return f"{target[:DIGEST_DIGITS]} is already champion of {learner.game}"
    if all(reign.sha256 != target for reign in learner.reigns):
        return f"{learner.game} has no former champion with the digest {target[:DIGEST_DIGITS]}"
    return ""
