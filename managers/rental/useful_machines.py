"""UsefulMachineLimit: how many rented machines the cluster can use, and why not more. Pure.

More selfplay is useful by default: where training cannot keep up, the loop searches deeper (recipe.py).
So each rule here names a situation in which more games would not reach a net, and the lowest limit holds.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from math import ceil

from managers.audit.trust import TrustPolicy
from managers.cluster.backlogs import TRAINED_S
from managers.cluster.gpu_efficiency import START_S
from managers.cluster.usage_records import GpuEfficiency, WasteCause
from managers.deciders.decision import failure_streak
from managers.deciders.learning.recipe import current_plan
from managers.jobs.game_counts import COUNTS_PER_S_MAX
from managers.state.cluster_state import ClusterState
from managers.state.records.members import Member, NodeTrustOrigin
from ringrift_core.config.schema import Settings

BOOTSTRAP_MAX = 100  # most machines before the first net; starting this many takes about as long as making that net
# Renting stops at this search depth. Machines on order and larger nets deepen the search further, until many games are
# never finished.
SIMS_USEFUL = 256
PROBES = 2  # machines that may be rented despite a problem, because other machines may not have it
SHARED_BOTTLENECKS = {  # waste that another machine would add to; other causes end when a machine is replaced
    WasteCause.IDLE: "rented machines are waiting for jobs",
    WasteCause.DOWNLOADING: "rented machines are waiting for downloads",
    WasteCause.UNCOUNTED: "the games of rented machines are not being counted",
    WasteCause.TRAINING_BEHIND: "training cannot keep up with the games",
    WasteCause.TRAINING_STALLED: "training runs are not finishing",
}


@dataclass(frozen=True, slots=True, order=True)
class UsefulMachineLimit:
    """The number of rented machines that is useful now."""

    machines: int
    reason: str


def find_demand_limit(
    state: ClusterState, settings: Settings, efficiency: GpuEfficiency | None
) -> UsefulMachineLimit | None:
    """The limit on useful machines; None if any number is useful. Only the leader has an `efficiency`."""
    members = state.members.values()
    rented = [member for member in members if member.is_rented and not member.draining]
    limits = (*_limits_from_loop_state(state, settings), *_efficiency_limits(state, settings, rented, efficiency))
    return min((*limits, *_search_depth_limits(state, settings, len(rented))), default=None)


def count_node_games(state: ClusterState, node: str) -> int:
    """The games of a node that count, in all configurations."""
    return sum(learner.data[node].games for learner in state.learners.values() if node in learner.data)


def game_counting_delay_s(state: ClusterState) -> float:
    """How much later a node's games may be counted because many nodes take turns."""
    return 2 * len(state.members) / COUNTS_PER_S_MAX


def _limits_from_loop_state(state: ClusterState, settings: Settings) -> Iterator[UsefulMachineLimit]:
    if state.halt is not None:
        yield UsefulMachineLimit(0, "the cluster is halted")
    if not settings.active_games:
        yield UsefulMachineLimit(0, "all games are paused")
    if all(state.learner(game).current is None for game in settings.active_games):
        yield UsefulMachineLimit(BOOTSTRAP_MAX, "the first net has not been trained yet")
    if TrustPolicy.from_settings(settings).trained_by is NodeTrustOrigin.OWN:
        own_count = sum(not member.is_guest for member in state.members.values())
        yield UsefulMachineLimit(
            max(PROBES, own_count), "your own nodes must verify every rented game (jobs.trained_by is own)"
        )
    problems = [_games_unneeded_reason(state, settings, game) for game in settings.active_games]
    if problems and all(problems):
        yield UsefulMachineLimit(PROBES, problems[0])


def _search_depth_limits(state: ClusterState, settings: Settings, rented: int) -> Iterator[UsefulMachineLimit]:
    if settings.selfplay.sims != "auto" or not settings.active_games:
        return
    if all(current_plan(state, settings, game).sims.value >= SIMS_USEFUL for game in settings.active_games):
        reason = f"training has all the games it can use, even at {SIMS_USEFUL} simulations per move"
        yield UsefulMachineLimit(max(BOOTSTRAP_MAX, rented), reason)


def _games_unneeded_reason(state: ClusterState, settings: Settings, game: str) -> str:
    """Why a configuration cannot use more games; "" if it can."""
    failures_max = settings.safety.max_consecutive_failures
    for kind in ("training", "selfplay"):
        if failure_streak(state, game, kind).count >= failures_max:
            return f"{game} {kind} jobs are failing"
    is_late = any(state.now - job.queued_at > TRAINED_S for job in state.jobs.active_for_game(game, "training"))
    if is_late and state.learner(game).current is None:
        return f"selfplay is waiting for the first {game} training run"
    return ""


def _efficiency_limits(
    state: ClusterState, settings: Settings, rented: Sequence[Member], efficiency: GpuEfficiency | None
) -> Iterator[UsefulMachineLimit]:
    # Stop renting if most machines that have had time to deliver games have none counted.
    due = [member for member in rented if state.now - member.joined_at > START_S + game_counting_delay_s(state)]
    counted = sum(count_node_games(state, member.node) > 0 for member in due)
    if len(due) - counted > max(1, counted):  # one machine may do nothing but train
        yield UsefulMachineLimit(max(PROBES, counted), SHARED_BOTTLENECKS[WasteCause.UNCOUNTED])

    # If a shared bottleneck wastes GPU time, scale the machines down to the share that is used.
    if efficiency is None or not efficiency.needs_attention or efficiency.bottleneck is None:
        return
    if reason := SHARED_BOTTLENECKS.get(WasteCause(efficiency.bottleneck)):
        affected = efficiency.share + efficiency.wasted.get(efficiency.bottleneck, 0.0)
        machines = max(PROBES, ceil(len(rented) * efficiency.share / (affected or 1.0)))
        is_training_slow = efficiency.bottleneck in {WasteCause.TRAINING_BEHIND, WasteCause.TRAINING_STALLED}
        if is_training_slow and settings.training.max_concurrent_jobs == "auto":
            # While games take turns at training, more machines also add runs: one trains and one plays each game.
            machines = max(machines, 2 * len(settings.active_games))
        yield UsefulMachineLimit(machines, reason)
