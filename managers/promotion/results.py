"""PromotionResult: the result of a request to promote a net; also plans the gauntlet that a net would get now."""

from collections.abc import Iterable

from managers.deciders.learning.training_coordinator import gauntlet_options
from managers.promotion.records import DryRunGauntletPlan, PromotionResult
from managers.state.cluster_state import ClusterState
from managers.state.reason_messages import net_status_reason
from managers.state.records import tasks
from managers.state.records.jobs import Job, JobStatus
from managers.state.records.learners import Learner, NetRecord, NetStatus
from managers.state.records.rating_lookups import find_rating, result_against_bundled
from managers.state.reducers.apply_command import derive_seed
from ringrift_core.config.schema import Settings

REQUESTED_PRIORITY = 90  # of a gauntlet that a person waits for: above those of the loop
DIGEST_CHARS = 10  # that tell one anchor from another


def result_fields_from_gauntlet(outcome: tasks.GauntletOutcome, candidate: str) -> dict[str, object]:
    """The fields of a PromotionResult that come from a gauntlet's outcome."""
    rating = find_rating(outcome.ratings, candidate)
    return {
        "passed": outcome.verdict == "passed",
        "gauntlet": outcome.result,
        "met": opponent_results(outcome),
        "win_rates": win_rates(outcome.rows),
        "ablations": outcome.ablations,
        "elo": None if rating is None else rating.elo,
        "elo_margin": None if rating is None else rating.margin,
    }


def dry_run_result(task: tasks.GauntletTask, outcome: tasks.GauntletOutcome) -> PromotionResult:
    """Whether a gauntlet would have promoted its candidate."""
    reason = None if outcome.verdict == "passed" else outcome.reason
    result = PromotionResult(game=task.game, promoted=False, dry_run=True, failure_reason=reason)
    fields = result_fields_from_gauntlet(outcome, task.candidate)
    return result.model_copy(update={"sha256": task.candidate, "replaces": task.champion, **fields})


def opponent_results(outcome: tasks.GauntletOutcome) -> tuple[tasks.OpponentResult, ...]:
    """The results against all opponents of a gauntlet."""
    return tuple(tasks.OpponentResult.model_validate(it.model_dump(exclude={"blocks"})) for it in outcome.rows)


def win_rates(matchups: Iterable[tasks.GauntletMatchup]) -> dict[str, float]:
    """The share of games won, by opponent; anchors by their digests."""
    return {
        f"anchor {matchup.sha256[:DIGEST_CHARS]}" if matchup.opponent == "anchor" else matchup.opponent: matchup.share
        for matchup in matchups
    }


def build_result(state: ClusterState, learner: Learner, net: NetRecord) -> PromotionResult:
    """The result of the latest gauntlet or promotion of a net; the state does not know whether it is installed."""
    reign = next((it for it in reversed(learner.reigns) if it.sha256 == net.sha256), None)
    if net.status is not NetStatus.PROMOTED or reign is None:
        reason = net_status_reason(net)
        if net.status is NetStatus.PASSED and net.against != learner.champion:
            reason = "the champion changed during the gauntlet; request the promotion again"
        changes: dict[str, object] = {"promoted": False, "replaces": net.against, "failure_reason": reason}
    else:
        how = "manual" if reign.kind == "manual" else "gate"
        changes = {"promoted": True, "replaces": reign.replaced, "how": how}
    gauntlet = state.jobs.find_finished_gauntlet(net.sha256, net.gauntlet)
    if gauntlet is not None and isinstance(gauntlet.outcome, tasks.GauntletOutcome):
        changes |= result_fields_from_gauntlet(gauntlet.outcome, net.sha256)
    rating = learner.rating(net.sha256)
    if rating is not None and (learner.ladder_ratings or changes.get("elo") is None):
        changes |= {
            "elo": rating.elo,
            "elo_margin": rating.margin,
            "elo_bound": rating.bound,
            "vs_bundled": result_against_bundled(learner, net.sha256),
        }
    return PromotionResult.model_validate({"game": learner.game, "sha256": net.sha256, **changes})


def last_evaluation(state: ClusterState) -> PromotionResult | None:
    """The result of the latest gauntlet that was played to its end, regardless of who requested it."""
    for job in reversed(state.jobs.finished.values()):
        if isinstance(job.task, tasks.GauntletTask) and job.status is JobStatus.SUCCEEDED and not job.task.form.dry_run:
            learner = state.learner(job.game)
            net = learner.nets.get(job.task.candidate)
            return None if net is None else build_result(state, learner, net)
    return None


def build_dry_run_job(plan: DryRunGauntletPlan, candidate: str, seed: int) -> Job:
    """Build a job that plays a planned gauntlet without being in the state."""
    task = tasks.GauntletTask(candidate=candidate, seed=derive_seed(f"{seed}/dry run/{candidate}", 0), **dict(plan))
    name = f"dry-run-{plan.game}-{candidate[:16]}"
    return Job(id=name, task=task, priority=0, cores=1, attempts_max=1, queued_at=0)


def plan_gauntlet(learner: Learner, settings: Settings, games: int | None, search: int) -> DryRunGauntletPlan:
    """The gauntlet that the command `QueueGauntlet` would queue now."""
    options = manual_gauntlet_options(settings, games)
    return DryRunGauntletPlan(
        game=learner.game,
        champion=learner.champion,
        anchors=learner.anchor_nets(options.anchors_max),
        candidate_number=learner.judged + 1,
        form=options,
        search=search,
    )


def manual_gauntlet_options(settings: Settings, games: int | None) -> tasks.GauntletOptions:
    """The options of a gauntlet that a user requests; `games` is the minimum per opponent, by default the setting."""
    options = gauntlet_options(settings)
    most = options.games_max if games is None or options.games_max is None else max(options.games_max, games)
    changes = {"games": options.games if games is None else games, "games_max": most}
    return options.model_copy(update={**changes, "asked": True, "priority": REQUESTED_PRIORITY})
