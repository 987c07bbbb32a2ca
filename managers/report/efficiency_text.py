"""Says how much of the paid GPU time reached training, what the bottleneck is, and what to do about it; pure."""

import math

from managers.cluster.gpu_efficiency import GpuEfficiency, WasteCause
from managers.report.status_records import GpuEfficiencyStatus
from managers.report.words import pluralize

BOTTLENECKS = {  # what the time was lost to, and the remedy
    WasteCause.STARTING: (
        "machines that were still starting",
        "Check that rented machines can reach this cluster (`ringrift-p2p doctor`), or rent hosts with faster links.",
    ),
    WasteCause.SILENT: (
        "machines that were not responding",
        "Check the leader's network connection. If spot machines are often reclaimed, rent on-demand machines.",
    ),
    WasteCause.DRAINING: (
        "machines that were being drained",
        "Run `ringrift-p2p nodes` to see which machines are still handing over their files.",
    ),
    WasteCause.IDLE: (
        "machines without jobs",
        "Run `ringrift-p2p nodes` to see why they get no jobs, or rent fewer machines.",
    ),
    WasteCause.DOWNLOADING: (
        "jobs that were waiting for downloads",
        "Rent hosts with faster links, and check that the machines can reach each other (`ringrift-p2p nodes`).",
    ),
    WasteCause.GPU_UNUSED: (
        "jobs that hardly used their GPUs",
        "Run `ringrift-p2p nodes` to check for GPU faults. Otherwise rent more cores per GPU, or use a larger net.",
    ),
    WasteCause.UNCOUNTED: (
        "games that were played but not counted",
        "Run `ringrift-p2p nodes` to check for full disks and outdated nodes. If jobs.trained_by excludes rented "
        "machines, your own must verify every game: change it, or rent fewer.",
    ),
    WasteCause.RETRACTED: (
        "machines whose games were retracted",
        "Remove the machines that failed verification (`ringrift-p2p nodes remove`), and rent from other hosts.",
    ),
    WasteCause.TRAINING_BEHIND: (
        "games that training could not keep up with",
        "Leave selfplay.sims and training.steps on auto, or rent fewer machines.",
    ),
    WasteCause.TRAINING_STALLED: (
        "games that no training run used in time",
        "Run `ringrift-p2p jobs` to see why training is waiting or failing.",
    ),
}


def describe_gpu_efficiency(efficiency: GpuEfficiency) -> GpuEfficiencyStatus:
    """The measurement with its sentences."""
    minutes = round(efficiency.period_s / 60)
    period = pluralize(minutes, "minute") if minutes > 1 else "minute"
    percent = math.floor(round(100 * efficiency.share, 6))  # so that a share below the target never reads as 80 %
    text, why, remedy = f"{percent} % of the paid GPU time reached training in the last {period}.", "", ""
    if efficiency.bottleneck is not None:
        lost_to, remedy = BOTTLENECKS[WasteCause(efficiency.bottleneck)]
        why = f"{100 * efficiency.wasted[efficiency.bottleneck]:.0f} % went to {lost_to}."
    return GpuEfficiencyStatus(
        **dict(efficiency), text=text, why=why, remedy=remedy if efficiency.needs_attention else ""
    )
