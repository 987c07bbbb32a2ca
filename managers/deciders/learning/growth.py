"""Decides when nets grow; pure (docs/design/training.md#larger-nets).

A net grows to the next named size once this cluster has trained enough samples at its present size, or earlier if that
size has levelled off. It never shrinks, so it grows only to a size that `serve` can search and the cluster can train.
"""

from contextlib import suppress

from managers.deciders.learning.measured_gains import has_levelled_off
from managers.deciders.learning.pacing import BATCH_MIN, CPU_COST_PER_S, STEPS_MIN
from managers.deciders.scheduling.training_limits import RUN_S, gpu_trainers
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import JobStatus
from managers.state.records.learners import Learner, NetRecord
from managers.state.schema import require_schema
from ringrift_core.config.net_sizes import NAMED_SIZES, can_grow, list_larger_sizes, normalize_size
from ringrift_core.config.schema import Settings
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.nn.net_cost import inference_multiplications
from ringrift_core.serving.web_game.difficulty_ladder import LADDER

FIRST_SIZE = "nano"
CPU_FIRST_SIZE = "2x32"  # it makes and learns more samples per second, which at first matters more than capacity
# A net grows to each of these sizes after this many samples at its previous size.
SAMPLES_TO_REACH = {
    "nano": 2_000_000,
    "micro": 20_000_000,
    "small": 80_000_000,
    "base": 160_000_000,
    "large": 320_000_000,
    "huge": 640_000_000,
}
# Without a GPU, a net that has levelled off still needs this share of those samples. CPUs train so little between two
# tests that a few failed tests do not show a size's limit, and a larger net would learn even more slowly.
CPU_SAMPLES_SHARE = 0.5
SERVE_MULTIPLICATIONS_PER_S = 4e10  # one core that searches one game in int8 (benchmarks/serve_net_sizes.py)
# The gate compares nets at equal simulations, but the web game's top difficulty has a fixed time. A net that finishes
# less of that search than this share may be weaker for visitors although it passes.
SERVE_SEARCH_SHARE = 1 / 3
SAMPLE_OVERHEAD = 0.5  # encoding, losses and optimiser, in costs of the first size; measured on a CPU
RETRY_S = 3600.0  # pause after a failed attempt to grow, since the larger net may not fit in memory


def choose_first_size(state: ClusterState, settings: Settings, *, has_gpu: bool) -> str:
    """Return the size of a net that starts from random weights."""
    training = settings.training
    if training.size != "auto":
        return training.size
    # The owner's CPUs often train the first net while rented GPUs are still starting.
    expects_gpu = has_gpu or state.last_rental_at is not None
    is_paced_on_cpu = training.steps == "auto" and not expects_gpu
    allows_custom_sizes = state.schema_version >= 2
    return CPU_FIRST_SIZE if is_paced_on_cpu and allows_custom_sizes else FIRST_SIZE


def choose_larger_size(state: ClusterState, game: str, settings: Settings, *, has_gpu: bool = True) -> str | None:
    """Return the size to which the next run grows a game's net, or None if the net keeps its size.

    `has_gpu` is False when none of the members' GPUs is usable.
    """
    learner = state.learner(game)
    size = _present_size(learner)
    if size is None:
        return None
    configured_size = settings.training.size
    if configured_size != "auto":
        return configured_size if can_grow(size, configured_size) else None

    larger_size = next_size(state, game, settings, has_gpu=has_gpu)
    if larger_size is None:
        return None
    is_due = count_trained_samples(learner, size) >= SAMPLES_TO_REACH[larger_size] or has_levelled_off(learner)
    return larger_size if is_due else None


def next_size(state: ClusterState, game: str, settings: Settings, *, has_gpu: bool = True) -> str | None:
    """Return the size to which a game's net would grow if it levelled off now.

    Return None if waiting for growth would be in vain: the game has no net, its size is fixed, `serve` would be too
    slow, the cluster's CPUs cannot afford the larger net, or a run of that size has recently failed.
    """
    learner = state.learner(game)
    size = _present_size(learner)
    if size is None or settings.training.size != "auto":
        return None
    larger_size = next(iter(list_larger_sizes(size)), None)
    if larger_size is None or not can_serve(game, larger_size):
        return None

    if not has_gpu or not gpu_trainers(state, settings):
        samples_min = CPU_SAMPLES_SHARE * SAMPLES_TO_REACH[larger_size]
        if not can_train_on_cpu(game, larger_size) or count_trained_samples(learner, size) < samples_min:
            return None
    return None if _has_recently_failed_to_grow(state, game, larger_size) else larger_size


def can_serve(game: str, size: str) -> bool:
    """Whether one core finishes SERVE_SEARCH_SHARE of the top difficulty's simulations in its search time."""
    tier = LADDER[max(LADDER)]
    search_s = SERVE_SEARCH_SHARE * tier.sims * inference_multiplications(game, size) / SERVE_MULTIPLICATIONS_PER_S
    return search_s <= tier.search_s


def can_train_on_cpu(game: str, size: str) -> bool:
    """Whether one core makes STEPS_MIN steps of the smallest batch in the time of a run."""
    samples_per_s = CPU_COST_PER_S / inference_multiplications(game, size)
    return samples_per_s * RUN_S >= STEPS_MIN * BATCH_MIN


def count_trained_samples(learner: Learner, size: str) -> int:
    """Count the samples that this cluster's runs have trained at a size. What a net learned elsewhere is left out."""
    samples = 0
    previous_run = None
    for run in learner.history:
        if run.arch == size and previous_run is not None and previous_run.arch == size:
            samples += run.samples - previous_run.samples  # includes the runs that were thinned out between the two
        elif run.arch == size:
            samples += run.steps * run.batch
        previous_run = run
    return samples


def _present_size(learner: Learner) -> str | None:
    net = None if learner.player is None else learner.nets.get(learner.player)
    return None if net is None else net.arch


def _has_recently_failed_to_grow(state: ClusterState, game: str, size: str) -> bool:
    for job in state.jobs.finished_for_game(game, "training"):
        if (job.ended_at or 0.0) < state.now - RETRY_S:
            break
        if job.status is JobStatus.FAILED and job.task.kind == "training" and job.task.size == size:
            return True
    return False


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


def relative_step_cost(game: str, net: NetRecord, size: str | None) -> float:
    """Return the time of a training step at `size`, relative to the net's present size. None keeps that size."""
    return _training_cost_per_sample(game, size or net.arch) / _training_cost_per_sample(game, net.arch)


def _training_cost_per_sample(game: str, size: str) -> float:
    return inference_multiplications(game, size) + SAMPLE_OVERHEAD * inference_multiplications(game, FIRST_SIZE)
