"""Builds the results of promotions from the state, and plans the gauntlet that a net would get now."""

from collections.abc import Iterable

from managers.deciders.learning.feedback_loop_controller import gauntlet_options
from managers.promotion.records import DryRunGauntletPlan, PromotionResult
from managers.state.cluster_state import ClusterState
from managers.state.reason_messages import net_status_reason
from managers.state.records import tasks
from managers.state.records.jobs import Job, JobStatus
from managers.state.records.learners import Learner, NetRecord, NetStatus
from managers.state.records.rating_lookups import find_rating, result_against_bundled
from managers.state.reducers.apply_command import derive_seed
from ringrift_core.config.schema import Settings

REQUESTED_PRIORITY = 90  # a gauntlet that a person is waiting for goes before those of the loop
DIGEST_CHARS = 10  # anchors are named by this many digits of their digests


def result_fields_from_gauntlet(outcome: tasks.GauntletOutcome, candidate: str) -> dict[str, object]:
    """Return the fields of a PromotionResult that come from a gauntlet's outcome."""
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
    """Build the result of a dry run, which says whether the gauntlet would have promoted its candidate."""
    reason = None if outcome.verdict == "passed" else outcome.reason
    result = PromotionResult(game=task.game, promoted=False, dry_run=True, failure_reason=reason)
    fields = result_fields_from_gauntlet(outcome, task.candidate)
    return result.model_copy(update={"sha256": task.candidate, "replaces": task.champion, **fields})


def opponent_results(outcome: tasks.GauntletOutcome) -> tuple[tasks.OpponentResult, ...]:
    """Return the results against all opponents of a gauntlet."""
    return tuple(tasks.OpponentResult.model_validate(row.model_dump(exclude={"blocks"})) for row in outcome.rows)


def win_rates(matchups: Iterable[tasks.GauntletMatchup]) -> dict[str, float]:
    """Return the share of games won, by opponent. Anchors are named by their digests."""
    return {
        f"anchor {matchup.sha256[:DIGEST_CHARS]}" if matchup.opponent == "anchor" else matchup.opponent: matchup.share
        for matchup in matchups
    }


def build_result(state: ClusterState, learner: Learner, net: NetRecord) -> PromotionResult:
    """Build the result of a net's latest gauntlet or promotion. It has no path, which the state does not know."""
    reign = next((reign for reign in reversed(learner.reigns) if reign.sha256 == net.sha256), None)
    if net.status is not NetStatus.PROMOTED or reign is None:
        reason = net_status_reason(net)
        if net.status is NetStatus.PASSED and net.against != learner.champion:
            reason = "the champion changed during the gauntlet; request the promotion again"
        fields: dict[str, object] = {"promoted": False, "replaces": net.against, "failure_reason": reason}
    else:
        how = "manual" if reign.kind in {"manual", "bundled"} else "gate"
        fields = {"promoted": True, "replaces": reign.replaced, "how": how}

    gauntlet = state.jobs.find_finished_gauntlet(net.sha256, net.gauntlet)
    if gauntlet is not None and isinstance(gauntlet.outcome, tasks.GauntletOutcome):
        fields |= result_fields_from_gauntlet(gauntlet.outcome, net.sha256)

    # A rating on the ladder replaces the gauntlet's own estimate.
    rating = learner.rating(net.sha256)
    if rating is not None and (learner.ladder_ratings or fields.get("elo") is None):
        fields |= {
            "elo": rating.elo,
            "elo_margin": rating.margin,
            "elo_bound": rating.bound,
            "vs_bundled": result_against_bundled(learner, net.sha256),
        }
    return PromotionResult.model_validate({"game": learner.game, "sha256": net.sha256, **fields})


def last_evaluation(state: ClusterState) -> PromotionResult | None:
    """Return the result of the latest gauntlet that was played to its end, regardless of who requested it."""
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
    """Return the gauntlet that the command `QueueGauntlet` would queue now."""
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
    """Return the options of a gauntlet that a user requests.

    `games` is the minimum per opponent, by default the setting.
    """
    options = gauntlet_options(settings)
    games_max = options.games_max if games is None or options.games_max is None else max(options.games_max, games)
    changes = {"games": options.games if games is None else games, "games_max": games_max}
    return options.model_copy(update={**changes, "asked": True, "priority": REQUESTED_PRIORITY})
