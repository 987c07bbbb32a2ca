"""The rules for the first few million samples of a loop, in which each net is soon outdated; pure.

They apply where the loop chooses the length of its runs (docs/design/deciders.md#young-loops).
"""

from managers.deciders.scheduling.cpu_trainers import count_training_cores, count_working_cores
from managers.deciders.scheduling.job_resources import LARGE_BOARDS
from managers.state.cluster_state import ClusterState
from managers.state.records.learners import Learner
from ringrift_core.config.schema import Settings
from ringrift_core.game.config_key import ConfigKey

YOUNG_SAMPLES = 5_000_000  # a loop is young until selfplay has made this many samples
RATE_BOOST_MAX = 5.0
RATE_BOOST_SAMPLES = 3_000_000  # the boost has fallen to 1 when a net has trained on this many samples
FIRST_TEST_SAMPLES = 500_000  # a new net trains on this many samples before its first gauntlet
SIMS_FROM_CORES = {16: 32, 32: 64}  # maps the minimum cores per game to the number of simulations


def is_young(learner: Learner) -> bool:
    """Whether most of the replay window still comes from much weaker nets."""
    return learner.total_data.rows < YOUNG_SAMPLES


def needs_fast_feedback(state: ClusterState, settings: Settings, game: str) -> bool:
    """Whether the delay from a game to the next net limits learning, because many CPU cores play for a young loop.

    They replace its whole replay window within a minute or two. GPUs leave this phase too soon for it to matter.
    """
    has_many_cores = count_training_cores(state) >= len(settings.active_games)
    return settings.training.steps == "auto" and is_young(state.learner(game)) and has_many_cores


def choose_deeper_sims(state: ClusterState, settings: Settings, game: str) -> int | None:
    """Return the simulations that use up the surplus cores of a young loop, or None if it has no surplus.

    More samples would only lengthen each run. The depth follows from the cores, because runs follow each other faster
    than nodes report their counts. On large boards the length of a game is the main delay, which depth would add to.
    """
    is_large = ConfigKey.parse(game).board_type in LARGE_BOARDS
    if is_large or settings.selfplay.sims != "auto" or not needs_fast_feedback(state, settings, game):
        return None
    cores = count_working_cores(state) / max(1, len(settings.active_games))
    return max((sims for cores_min, sims in SIMS_FROM_CORES.items() if cores >= cores_min), default=None)


def learning_rate_boost(learner: Learner, settings: Settings) -> float:
    """Return the factor on the default learning rate for a net of the default size that is learning from scratch.

    The first run gets no boost. From random weights, it would switch off most hidden channels for good.
    """
    training = settings.training
    samples = _count_samples_from_scratch(learner)
    is_default = training.steps == training.size == "auto" and "learning_rate" not in training.model_fields_set
    if not samples or not is_default:
        return 1.0
    return min(RATE_BOOST_MAX, max(1.0, RATE_BOOST_SAMPLES / samples))


def count_samples_until_first_test(state: ClusterState, settings: Settings, game: str) -> int:
    """Count the samples that are yet to be trained before the first gauntlet.

    The first nets are about as strong as the gate requires, which makes their gauntlets the longest of all.
    """
    learner = state.learner(game)
    training = settings.training
    is_default = training.steps == "auto" and "bootstrap_steps" not in training.model_fields_set
    tests_every_net = settings.evaluation.time_share >= 1
    if learner.champion is not None or tests_every_net or not is_default:
        return 0
    samples = _count_samples_from_scratch(learner)
    if samples is None or any(state.jobs.finished_for_game(game, "gauntlet")):
        return 0
    return max(0, FIRST_TEST_SAMPLES - samples)


def _count_samples_from_scratch(learner: Learner) -> int | None:
    """Count the samples that the current net has trained on. Return None if the cluster has imported any net."""
    if any(net.job is None for net in learner.nets.values()):
        return None
    net = learner.nets.get(learner.player or "")
    return 0 if net is None else net.samples_total
