"""The explanatory sentences of a status: where paid GPU time went, and how each configuration learns; pure."""

import math

from managers.cluster.usage_records import GpuEfficiency, WasteCause
from managers.deciders.learning.recipe import current_plan
from managers.deciders.scheduling.ddp_groups import DdpGroupPlanner
from managers.deciders.scheduling.training_groups import ENGINE_NAMES
from managers.deciders.scheduling.training_limits import diloco_machines_max
from managers.report.status_records import GpuEfficiencyStatus
from managers.report.text_format import count_with_noun
from managers.state.cluster_state import ClusterState
from ringrift_core.config.schema import Settings

BOTTLENECKS = {  # what the time was lost to, and the remedy
    WasteCause.STARTING: (
        "machines that were still starting",
        "Check that rented machines can reach this cluster (`ringrift doctor`), or rent hosts with faster links.",
    ),
    WasteCause.SILENT: (
        "machines that were not responding",
        "Check the leader's network connection. If spot machines are often reclaimed, rent on-demand machines.",
    ),
    WasteCause.DRAINING: (
        "machines that were being drained",
        "Run `ringrift nodes` to see which machines are still handing over their files.",
    ),
    WasteCause.IDLE: (
        "machines without jobs",
        "Run `ringrift nodes` to see why they get no jobs, or rent fewer machines.",
    ),
    WasteCause.DOWNLOADING: (
        "jobs that were waiting for downloads",
        "Rent hosts with faster links, and check that the machines can reach each other (`ringrift nodes`).",
    ),
    WasteCause.GPU_UNUSED: (
        "jobs that hardly used their GPUs",
        "Run `ringrift nodes` to check for GPU faults. Otherwise rent more cores per GPU, or use a larger net.",
    ),
    WasteCause.UNCOUNTED: (
        "games that were played but not counted",
        "Run `ringrift nodes` to check for full disks and outdated nodes. If jobs.trained_by excludes rented "
        "machines, your own must verify every game: change it, or rent fewer.",
    ),
    WasteCause.RETRACTED: (
        "machines whose games were retracted",
        "Remove the machines that failed verification (`ringrift nodes remove`), and rent from other hosts.",
    ),
    WasteCause.TRAINING_BEHIND: (
        "games that training could not keep up with",
        "Leave selfplay.sims and training.steps on auto, or rent fewer machines.",
    ),
    WasteCause.TRAINING_STALLED: (
        "games that no training run used in time",
        "Run `ringrift jobs` to see why training is waiting or failing.",
    ),
}


def describe_gpu_efficiency(efficiency: GpuEfficiency) -> GpuEfficiencyStatus:
    """Add a summary, a cause and a remedy to a GPU efficiency measurement."""
    minutes = round(efficiency.period_s / 60)
    period = count_with_noun(minutes, "minute") if minutes > 1 else "minute"
    percent = math.floor(round(100 * efficiency.share, 6))  # so that a share below the target never reads as 80 %
    text = f"{percent} % of the paid GPU time reached training in the last {period}."

    detail = ""
    remedy = ""
    if efficiency.bottleneck is not None:
        lost_to, remedy = BOTTLENECKS[WasteCause(efficiency.bottleneck)]
        detail = f"{100 * efficiency.wasted[efficiency.bottleneck]:.0f} % went to {lost_to}."
    remedy = remedy if efficiency.needs_attention else ""
    return GpuEfficiencyStatus(**dict(efficiency), text=text, why=detail, remedy=remedy)


def describe_learning_settings(state: ClusterState, settings: Settings, game: str) -> str:
    """Describe what the loop has chosen for selfplay and training. The text is empty until there is a net."""
    learner = state.learner(game)
    net = learner.nets.get(learner.player or "")
    if net is None:
        return ""

    plan = current_plan(state, settings, game)
    selfplay_text = f"A {net.arch} net is playing with {plan.sims.value} simulations per decision"
    if plan.has_surplus:
        selfplay_text += ", because training could not keep up if games were played faster"
    multi_node_text = _describe_multi_node_training(state, settings, plan.batch.value)
    if settings.training.steps == "auto":
        return f"{selfplay_text}. Training draws {plan.passes:.2g} samples for each new one.{multi_node_text}"
    steps = f"{plan.steps.value} steps" if plan.steps.value else "as many steps as the games allow"
    return f"{selfplay_text}. Training runs have {steps}, as set in training.steps.{multi_node_text}"


def _describe_multi_node_training(state: ClusterState, settings: Settings, batch: int) -> str:
    """Say how many machines may share the next run. The text is empty if only one machine trains."""
    machines_max = DdpGroupPlanner(state, settings).machines_max(batch)
    engine = "ddp"
    if machines_max == 1:
        machines_max = diloco_machines_max(state, settings)
        engine = "diloco"
    if machines_max == 1:
        return ""

    proviso = " when it would take one machine too long" if settings.training.machines == "auto" else ""
    return f" Up to {machines_max} machines share a run through {ENGINE_NAMES[engine]}{proviso}."
