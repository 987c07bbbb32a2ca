"""Turns the players or settings of a request into the arms of an experiment; RulesError or ConfigError if invalid."""

from dataclasses import dataclass

from managers.deciders.learning.game_samples import BUNDLED_SIZE
from managers.deciders.learning.recipe import BATCH_MIN, FIRST_STEPS
from managers.deciders.scheduling.training_coordinator import StepsAndBatch, TrainingCoordinator
from managers.experiments.schemas import ExperimentRequest
from managers.promotion.net_resolver import (
    NO_PARENT,
    UnknownNetError,
    bundled_net_name,
    list_known_nets,
    resolve_net,
    split_player,
)
from managers.report.learning.durations import USUAL_STEPS
from managers.state.cluster_state import ClusterState
from managers.state.records.experiments import ExperimentArm
from managers.state.records.jobs import JobStatus
from managers.state.records.learners import Learner, NetRecord
from managers.state.records.tasks import NET_FREE_EVALUATORS, TrainingTask, TrialPlayer
from ringrift_core.config.hyperparameters import Hyperparameters
from ringrift_core.config.schema import Settings
from ringrift_core.config.setting_scopes import validate_cluster_values
from ringrift_core.config.settings_catalog import format_yaml_value
from ringrift_core.config.settings_patch import (
    Values,
    cluster_values,
    parse_patch,
    validate_patch,
)
from ringrift_core.errors import InvalidArgumentError, PreconditionError, RulesError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.architecture_presets import NetArch
from ringrift_core.nn.formats.file_types import read_net_size
from ringrift_core.players.difficulty_levels import find_level
from ringrift_core.players.names import (
    BUILT_IN_PLAYERS,
    EXPERT,
    LEVEL_PREFIX,
    NET_SIMS,
    expert_net_path,
    normalize_player_name,
    parse_player,
)
from ringrift_core.registry.model_files import file_sha256
from ringrift_core.text_normalization import normalize_keyword

# Overrides that lift the loop's limits on the reuse and the age of samples. A trial's nets are never trained further,
# and may have to learn from the old games of a stopped cluster.
UNLIMITED = {"training.passes": 1000.0, "training.max_age_hours": 0.0}
RUN_SETTINGS = (*Hyperparameters.model_fields, "size", "steps", "batch_size", "ema_decay")
TESTABLE = tuple(f"training.{name}" for name in RUN_SETTINGS if f"training.{name}" not in UNLIMITED)
PREFIX_DIGITS_MIN = 6  # shortest digest prefix that names a net


@dataclass(frozen=True, slots=True)
class PlannedArm:
    """An arm of an experiment, with its player and the training run that makes its net, if any."""

    arm: ExperimentArm
    player: TrialPlayer
    size: str | None  # None for a player without a net
    run: TrainingTask | None = None


def find_net(learner: Learner, typed: str) -> NetRecord:
    """Resolve the name that a user typed to a net. A bundled net need not be in the state yet."""
    nets = list_known_nets(learner)
    if bundled := bundled_net_name(nets, typed):
        return _describe_bundled_net(learner, bundled)
    try:
        return learner.nets[resolve_net(nets, typed).sha256]
    except UnknownNetError:
        digits = normalize_keyword(typed)
        matches = [net for net in learner.nets.values() if net.sha256.startswith(digits)]
        if len(digits) < PREFIX_DIGITS_MIN or len(matches) != 1:
            raise
        return matches[0]


def _describe_bundled_net(learner: Learner, bundled: str) -> NetRecord:
    """Return a bundled net's record from the state, or else build one that suffices for planning."""
    path = expert_net_path(ConfigKey.parse(learner.game), bundled)
    sha256 = file_sha256(path) or ""
    return learner.nets.get(sha256) or NetRecord(
        sha256=sha256, arch=read_net_size(path) or BUNDLED_SIZE, size_bytes=path.stat().st_size, version=0, parent=None,
        at=0.0, samples_total=0, evaluations=0, job=None,
    )  # fmt: skip


def stable_net_name(learner: Learner, net: NetRecord) -> str:
    """A name that `find_net` accepts, and that stays true when the champion changes."""
    is_unique = sum(other.version == net.version for other in learner.nets.values()) == 1
    return net.name or (f"v{net.version}" if is_unique else net.sha256[:12])


def plan_match_arms(request: ExperimentRequest, learner: Learner) -> list[PlannedArm]:
    """The arms of a match, the base first."""
    if len(request.players) < 2:
        raise InvalidArgumentError("a match needs at least two players; the last one is the base")
    if unused := [name for name in ("parent", "steps", "seeds") if getattr(request, name) is not None]:
        raise InvalidArgumentError(f"{unused[0]} applies only to training experiments")
    *variants, base = request.players
    return [_plan_player(text, learner, _default_search_suffix(request)) for text in (base, *variants)]


def _plan_player(typed: str, learner: Learner, default_search: str) -> PlannedArm:
    nets = list_known_nets(learner)
    typed_net, search = split_player(nets, typed)
    name = normalize_player_name(typed_net)
    # Check the search options under a placeholder name, because the parser would split a name that has a colon.
    stand_in = name if name in BUILT_IN_PLAYERS else EXPERT
    parsed_name, effort, _options = parse_player(stand_in + search)
    if parsed_name != stand_in:
        raise InvalidArgumentError(f"{typed!r} has an invalid search; use one such as {name}:64 or {name}:0.5s")

    if name.startswith(LEVEL_PREFIX):
        find_level(ConfigKey.parse(learner.game), name.removeprefix(LEVEL_PREFIX))
    if name in BUILT_IN_PLAYERS or name.startswith(LEVEL_PREFIX):
        if search and name not in NET_FREE_EVALUATORS:
            raise InvalidArgumentError(f"{name} has a fixed strength; remove {search}")
        return PlannedArm(ExperimentArm(label=name + search), TrialPlayer(built_in=name, search=search), None)

    search = search if effort is not None else default_search + search
    if bundled := bundled_net_name(nets, name):
        player = TrialPlayer(built_in=bundled, search=search)
        return PlannedArm(ExperimentArm(label=bundled + search), player, BUNDLED_SIZE)
    net = find_net(learner, typed_net)
    arm = ExperimentArm(label=stable_net_name(learner, net) + search)
    return PlannedArm(arm, TrialPlayer(net=net.sha256, search=search), net.arch)


def _default_search_suffix(request: ExperimentRequest) -> str:
    if request.seconds is None:
        return f":{NET_SIMS if request.sims is None else request.sims}"
    if request.sims is not None:
        raise InvalidArgumentError("choose either simulations or seconds per decision, not both")
    return f":{request.seconds:g}s"


def plan_training_arms(
    request: ExperimentRequest, state: ClusterState, settings: Settings, game: str
) -> list[PlannedArm]:
    """The arms of a training experiment; the first has the cluster's settings."""
    learner = state.learner(game)
    if not learner.total_data.rows:
        raise PreconditionError(
            f"there are no {game} games to train on yet; let `ringrift loop` or the cluster play some"
        )
    parent_name = request.parent or (learner.player or NO_PARENT)
    parent = None if normalize_keyword(parent_name) == NO_PARENT else find_net(learner, parent_name)
    base = _base_run_size(request, state, settings, game, parent)
    player = TrialPlayer(search=_default_search_suffix(request))

    arms = list[PlannedArm]()
    for typed in ({}, *request.variants):
        values = _parse_variant(typed, settings)
        label = format_values(values) or "the base"
        run = _build_variant_training(values, settings, learner, parent, base)
        if duplicate := next((other for other in arms if other.run == run), None):
            raise InvalidArgumentError(f"{label} would train exactly like {duplicate.arm.label}; choose another value")
        size = run.size or (parent.arch if parent else BUNDLED_SIZE)
        arms.append(PlannedArm(ExperimentArm(label=label, settings=dict(values)), player, size, run))
    return arms


def format_values(values: Values) -> str:
    """Settings as `--set` takes them, separated by commas."""
    return ", ".join(f"{key}={format_yaml_value(value)}" for key, value in values.items())


def _parse_variant(typed: Values, settings: Settings) -> Values:
    current = cluster_values(settings)
    # A bare name such as `steps` means `training.steps`.
    qualified = {key if "." in key or key in current else f"training.{key}": typed[key] for key in typed}
    patch = parse_patch(current, qualified, ())
    if untestable := [key for key in patch.values if key not in TESTABLE]:
        choices = ", ".join(TESTABLE)
        raise InvalidArgumentError(f"{untestable[0]} cannot be tested in a single training run; use {choices}")
    values = validate_patch(current, patch).values
    for key, value in values.items():
        if value == "auto" or (key, value) == ("training.steps", 0):
            raise InvalidArgumentError(
                f"{key}={value} leaves the choice to the loop; an experiment needs a fixed value"
            )
    return values


def _base_run_size(
    request: ExperimentRequest, state: ClusterState, settings: Settings, game: str, parent: NetRecord | None
) -> StepsAndBatch:
    """Take the base's steps and batch from the request, else from the settings, else from the loop's latest run."""
    training = settings.training
    first_steps = FIRST_STEPS if training.bootstrap_steps == "auto" else training.bootstrap_steps
    latest_run = StepsAndBatch(first_steps or USUAL_STEPS, BATCH_MIN)
    for job in reversed(state.jobs.finished.values()) if parent else ():
        if job.task.kind == "training" and job.game == game and job.status is JobStatus.SUCCEEDED:
            latest_run = StepsAndBatch(job.task.steps, job.task.batch)
            break
    configured_steps = training.steps if parent and training.steps != "auto" else 0
    batch = latest_run.batch if training.batch_size == "auto" else training.batch_size
    return StepsAndBatch(request.steps or configured_steps or latest_run.steps, batch)


def _build_variant_training(
    values: Values, settings: Settings, learner: Learner, parent: NetRecord | None, base: StepsAndBatch
) -> TrainingTask:
    """The run that the loop would queue with a variant's values."""
    if "training.learning_rate" in values:  # it is tested from random weights too
        values = {**values, "training.bootstrap_learning_rate": "auto"}
    variant_settings = validate_cluster_values({**cluster_values(settings), **values, **UNLIMITED})
    training = variant_settings.training
    batch = base.batch if training.batch_size == "auto" else training.batch_size
    if training.steps == "auto":  # the loop then keeps the number of samples fixed, so a larger batch means fewer steps
        steps = max(1, round(base.steps * base.batch / batch))
    else:
        steps = training.steps if "training.steps" in values else base.steps

    size: str | None = None
    if parent is None:
        current = learner.nets.get(learner.player or "")
        default_size = current.arch if current else BUNDLED_SIZE
        size = default_size if training.size == "auto" else training.size
    elif "training.size" in values and training.size != parent.arch:
        size = training.size
        parent_arch = NetArch.parse(parent.arch)
        variant_arch = NetArch.parse(training.size)
        if variant_arch.blocks < parent_arch.blocks or variant_arch.channels < parent_arch.channels:
            raise InvalidArgumentError(
                f"a {parent.arch} parent cannot shrink to {size}; choose a smaller parent, or the parent "
                f"`{NO_PARENT}` to train all nets from random weights"
            )

    try:
        # The plan would change the learning rates that the experiment compares.
        run = StepsAndBatch(steps, batch)
        return TrainingCoordinator(variant_settings).build_task(learner, parent, size, run, seed=0)
    except RulesError:
        raise PreconditionError(
            f"{learner.total_data.games:,} games are too few for {steps:,} steps; choose fewer steps, or wait for "
            "more games"
        ) from None
