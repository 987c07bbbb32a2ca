"""Decides when nets grow; pure.

When training has stopped making new champions, a run trains the next larger net as well, and the one that plays better
in the same time continues (ringrift_core/jobs/contest.py). The wait is counted in samples, so nets
grow sooner on more machines. Where several machines may train, there is also a contest each time the samples have
doubled, and a larger net that has lost is trained beside the loop until the next one. Nets below the first size have
these early contests too, because they keep making champions while they gain little.
"""

from contextlib import suppress
from dataclasses import dataclass
from math import ceil
from typing import NamedTuple

from managers.deciders.scheduling.training_limits import concurrent_runs_max, trainers_max
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job
from managers.state.records.learners import Learner, NetRecord
from managers.state.records.tasks import RivalTrainingTask, is_size_contest
from managers.state.schema import require_schema
from ringrift_core.config.net_sizes import NAMED_SIZES, can_grow, list_larger_sizes, normalize_size
from ringrift_core.config.schema import Settings
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.nn.net_cost import count_parameters, inference_multiplications

FIRST_SIZE = "nano"
STALLED_SAMPLES = 1 << 23  # samples without a gain that lead to a contest; two cores need about two hours for them
SAMPLE_OVERHEAD = 0.5  # encoding, losses and optimiser, in costs of the first size; measured on a CPU
COOLDOWN_FACTOR = 2.0  # after a contest, ordinary runs get this multiple of its time, or too many samples stay unused
RETRY_S = 3600.0  # pause after a contest without a result, since the larger net may not fit in memory


@dataclass(frozen=True, slots=True)
class RivalNet:
    """A larger net that has lost a contest, and the node that keeps it."""

    node: str
    size: str


class NetSizes(NamedTuple):
    """The sizes that a run trains, as in a TrainingTask."""

    size: str | None = None  # None: that of its parent
    rival_size: str | None = None


def choose_net_sizes(state: ClusterState, game: str, net: NetRecord, settings: Settings) -> NetSizes:
    """Choose the size in which a net is trained further, or two sizes that compete. A net never shrinks."""
    present = net.arch
    larger = list_larger_sizes(net.arch)
    configured = settings.training.size
    if configured != "auto":
        return NetSizes(configured if can_grow(present, configured) else None)

    learner = state.learner(game)
    is_tried_early = trainers_max(state, settings) > 1 or _relative_param_count(game, present) < 1
    is_due = _has_plateaued(learner, net) or (is_tried_early and _has_doubled_samples(learner, net))
    if not larger or not is_due:
        return NetSizes()
    taking_turns = ceil(max(1, len(settings.active_games)) / concurrent_runs_max(state, settings))
    return NetSizes(present, larger[0]) if net.at > _contest_cooldown_end(state, game, taking_turns) else NetSizes()


def find_rival_net_to_train(state: ClusterState, game: str, settings: Settings) -> RivalNet | None:
    """The larger net that should be trained beside the loop now; None during a contest, and on too few machines."""
    if state.schema_version < RivalTrainingTask.SINCE:
        return None
    learner = state.learner(game)
    net = learner.nets.get(learner.player or "")
    if net is None or settings.training.size != "auto" or trainers_max(state, settings) == 1:
        return None
    latest = _latest_contest(state, game)
    if latest is None or latest.outcome is None or latest.node not in state.members or not is_size_contest(latest.task):
        return None
    smaller = latest.task.size
    larger = latest.task.rival_size
    assert larger is not None, "a contest has two sizes"
    is_competing = any(is_size_contest(job.task) for job in state.jobs.active_for_game(game, "training"))
    return None if is_competing or smaller != net.arch else RivalNet(latest.node, larger)


def _plateau_sample_count(game: str, size: str) -> int:
    """STALLED_SAMPLES, or fewer for a net below the first size, which reaches its limit sooner."""
    return round(STALLED_SAMPLES * min(1.0, _relative_param_count(game, size)))


def _relative_param_count(game: str, size: str) -> float:
    return count_parameters(game, size) / count_parameters(game, FIRST_SIZE)


def _has_doubled_samples(learner: Learner, net: NetRecord) -> bool:
    """Whether the run that made a net has passed 1, 2, 4, ... times its `_plateau_sample_count`."""
    parent = learner.nets.get(net.parent or "", net)
    unit = _plateau_sample_count(learner.game, net.arch)
    before, after = ((record.samples_total // unit).bit_length() for record in (parent, net))
    return after > before


def _has_plateaued(learner: Learner, net: NetRecord) -> bool:
    """Whether a net's last `_plateau_sample_count` samples made neither a champion by a gauntlet nor a larger net."""
    champions = {reign.sha256 for reign in learner.reigns if reign.kind == "gate"}
    size = net.arch
    since = net.samples_total - _plateau_sample_count(learner.game, net.arch)
    while net.samples_total > since:
        parent = learner.nets.get(net.parent or "")
        if parent is None or parent.samples_total >= net.samples_total:
            return False  # its history is unknown, as for a net that a person has added
        if net.sha256 in champions or parent.arch != size:
            return False
        net = parent
    return True


def _contest_cooldown_end(state: ClusterState, game: str, games: int) -> float:
    """Return when the next contest may begin, given that `games` configurations share the time for contests."""
    job = _latest_contest(state, game)
    if job is None or job.ended_at is None:
        return 0.0
    if job.outcome is None or job.started_at is None:
        return job.ended_at + RETRY_S
    return job.started_at + (1 + COOLDOWN_FACTOR) * games * (job.ended_at - job.started_at)


def _latest_contest(state: ClusterState, game: str) -> Job | None:
    finished = reversed(state.jobs.finished.values())
    return next((job for job in finished if is_size_contest(job.task) and job.game == game), None)


def validate_larger_size(game: str, net: NetRecord, wanted: str) -> str:
    """Normalize the size that a person wants a net to grow to. Raise InvalidArgumentError if it is not larger."""
    with suppress(ValueError):
        if can_grow(net.arch, wanted):
            return normalize_size(wanted)
    larger = list_larger_sizes(net.arch)
    options = f"can grow to {', '.join(larger)}" if larger else "has the largest size of those with a name"
    raise InvalidArgumentError(f"cannot grow to that size; the net of {game} is {net.arch}: it {options}")


def require_known_size(state: ClusterState, size: str | None) -> None:
    """Raise NotFinalizedError for a size that members on an earlier release could not read."""
    if size is not None and size not in NAMED_SIZES:
        require_schema(state.schema_version, 2, f"a net of size {size}")


def relative_step_cost(game: str, net: NetRecord, size: str | None, rival_size: str | None = None) -> float:
    """Return the time of a training step with a run's sizes, relative to a step with the net's present size."""
    costs = (_training_cost_per_sample(game, arch) for arch in (size or net.arch, rival_size) if arch)
    return sum(costs) / _training_cost_per_sample(game, net.arch)


def _training_cost_per_sample(game: str, size: str) -> float:
    return inference_multiplications(game, size) + SAMPLE_OVERHEAD * inference_multiplications(game, FIRST_SIZE)
