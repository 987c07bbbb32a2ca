"""Makes the spec for a job's child process from its task: digests become paths on this node."""

from contextlib import suppress
from pathlib import Path
from typing import Literal

from managers.deciders.sync_strategy import needs_urgent_game_copies
from managers.machine.node_folder import NodeFolder
from managers.runtime.live_settings import LiveSettings
from managers.state.ports import LaunchError
from managers.state.records import tasks
from managers.state.records.jobs import Job
from managers.state.records.ladder_ratings import RatingTask
from managers.state.reducers.apply_command import derive_seed
from ringrift_core.config.schema import Settings
from ringrift_core.errors import InvariantError, TrainingError
from ringrift_core.jobs import spec
from ringrift_core.jobs.ddp.trusted_interface import find_interface
from ringrift_core.records.recorded_game import KINDS
from ringrift_core.training.run_files.run_folder import CANDIDATE_FILE

SPOT_SHARD_S = 1.0  # interval between a job's shards on an own machine that may disappear at any time
SPOOL_S = 15.0  # interval between a job's writes to its machine's spool
# Interval between the shards of selfplay on a GPU. It gives about the samples of one run, whereas a minute's worth
# would delay the run and look like a backlog to the recipe.
GPU_PACK_S = 10.0
EPHEMERAL_PACK_S = 2.0  # interval between packed shards where games must be copied within five seconds

Precision = Literal["auto", "fp32", "bf16"]
ProcessSpec = (
    spec.SelfplaySpec
    | spec.TrainingSpec
    | spec.GauntletSpec
    | spec.GauntletPartSpec
    | spec.CanarySpec
    | spec.RatingSpec
    | spec.ExperimentTrialSpec
)


def build_job_spec(
    job: Job, folder: NodeFolder, *, cores: int, seed: int, precision: Precision = "auto"
) -> ProcessSpec:
    """Build the spec for a job's process. `seed` is the cluster's setting, and `precision` is this node's."""
    task = job.task
    match task:
        case tasks.SelfplayTask():
            return _build_selfplay_spec(task, folder, derive_seed(f"{seed}/{job.id}", job.fence))
        case tasks.TrainingTask():
            local_task = task.model_copy(update={"precision": resolve_precision(task, precision)})
            return _build_training_spec(local_task, folder, job.id, cores)
        case tasks.RivalTrainingTask():
            raise InvariantError("a rival job is never started")
        case tasks.TrainingHelperTask():
            local_task = task.training.model_copy(update={"precision": resolve_precision(task.training, precision)})
            training = _build_training_spec(local_task, folder, job.id, cores)
            return training.model_copy(update={"registry": None, "rounds": None, "helps": folder.job(job.id)})
        case tasks.GauntletTask():
            return _build_gauntlet_spec(task, folder, job.id)
        case tasks.GauntletPartTask():
            return spec.GauntletPartSpec(
                kind="part",
                gauntlet=_build_gauntlet_spec(task.of, folder, job.id),
                row=task.row,
                first=task.first,
                last=task.last,
                out=folder.parts(task.game),
            )
        case tasks.TrialTask():
            return _build_trial_spec(task, folder, job.id, cores, precision)
        case RatingTask():
            return _build_rating_spec(task, folder, job.id)
        case tasks.CanaryTask():
            return spec.CanarySpec(
                kind="canary",
                game=task.game,
                model=folder.net(task.model),
                opponents=tuple(_resolve_model(name, folder) for name in task.opponents),
                out=folder.results(task.game),
                games=task.games,
                number=task.number,
                seed=task.seed,
                search=task.search,
            )


def shard_writing_options(
    settings: LiveSettings, folder: NodeFolder, job: Job, *, is_guest: bool, on_gpu: bool = False
) -> dict[str, object]:
    """Return the fields of a selfplay spec that say how to write shards. Rented machines count as spot guests."""
    node = settings.local.node
    state = settings.state
    game = job.game
    is_urgent = (
        state is not None and job.node is not None and needs_urgent_game_copies(settings.current, state, job.node)
    )
    is_urgent = is_urgent or (node.spot and not is_guest)
    if not is_guest and not on_gpu:
        return {"shard_seconds": SPOT_SHARD_S} if is_urgent else {}
    if is_urgent:
        return {"spool": folder.spool(game), "shard_seconds": SPOT_SHARD_S, "pack_seconds": EPHEMERAL_PACK_S}
    if on_gpu:
        return {"spool": folder.spool(game), "shard_seconds": GPU_PACK_S / 2, "pack_seconds": GPU_PACK_S}
    return {"spool": folder.spool(game), "shard_seconds": SPOOL_S} if node.spot else {}


def ddp_group_options(
    job: Job, folder: NodeFolder, network: str | None, *, only_if_faster: bool, preferred: tuple[str, ...] = ()
) -> dict[str, object]:
    """Return the fields of a training spec that let it host or join a DDP group.

    Blocks while it lists the interfaces.
    """
    task = job.task
    job_folder = folder.job(job.id)
    if isinstance(task, tasks.TrainingHelperTask) and task.engine == "ddp":
        if network is None:
            raise LaunchError("this node is not in training.trusted_network")
        group = spec.DdpGroupSpec(
            network=network, preferred=preferred, folder=job_folder, helper=job.id, machines=task.world_size
        )
        return {"helps": None, "group": group}
    with suppress(TrainingError):  # /advice reports an unusable address
        if isinstance(task, tasks.TrainingTask) and network is not None and find_interface(network):
            group = spec.DdpGroupSpec(
                network=network, preferred=preferred, folder=job_folder, only_if_faster=only_if_faster
            )
            return {"group": group}
    return {}


def resolve_precision(task: tasks.TrainingTask, own: Precision) -> Precision:
    """Choose the precision in which this node trains, given its `own` setting.

    A task has fp32 only if a person has requested it. Otherwise the node knows best what its hardware supports.
    """
    return "fp32" if task.precision == "fp32" else own


def _build_selfplay_spec(task: tasks.SelfplayTask, folder: NodeFolder, seed: int) -> spec.SelfplaySpec:
    return spec.SelfplaySpec(
        game=task.game,
        model=_resolve_model(task.model, folder),
        out=folder.shards(task.game),
        seed=seed,
        games=task.games,
        unfinished=None if task.games else folder.unfinished,
        sims=task.sims,
        cheap_sims=task.cheap_sims,
        full_share=task.full_share,
        opening_max=task.opening_max,
        drawn_decisions=task.drawn_decisions,
        search_version=task.search_version,
        target_weight=task.target_weight,
        opponents=tuple(
            spec.OpponentSpec(model=_resolve_model(opponent.model, folder), share=opponent.share)
            for opponent in task.opponents
        ),
    )


def _build_training_spec(task: tasks.TrainingTask, folder: NodeFolder, name: str, cores: int) -> spec.TrainingSpec:
    shared_fields = task.model_dump(exclude={"parent", "rival_size", "sized_for", "games_made", "gate", "net_version"})
    shared_fields["max_age_hours"] = 0.0  # the leader has checked the age of the games
    return spec.TrainingSpec(
        **shared_fields,
        recent_window=task.recent_window,
        data=(folder.shards(task.game), folder.fetched_shards(task.game)),
        out=folder.run(name),
        rounds=folder.rounds(name),
        parent=None if task.parent is None else folder.net(task.parent),
        registry=folder.models,
        threads=cores,
    )


def _build_trial_spec(
    task: tasks.TrialTask, folder: NodeFolder, name: str, cores: int, precision: Precision
) -> spec.ExperimentTrialSpec:
    runs = []
    for arm, run in enumerate(task.runs):
        arm_fields = {"out": folder.trial_run(name, arm), "precision": resolve_precision(run, precision)}
        training = _build_training_spec(run, folder, name, cores)
        runs.append(training.model_copy(update={**arm_fields, "registry": None, "rounds": None}))
    trained_nets = [str(run.out / CANDIDATE_FILE) for run in runs]
    player_names = trained_nets or [
        str(folder.net(player.net)) if player.net else player.built_in for player in task.players
    ]
    return spec.ExperimentTrialSpec(
        **task.model_dump(include={"kind", "game", "seed", "number", "trials", "blocks"}),
        players=tuple(f"{net}{player.search}" for net, player in zip(player_names, task.players, strict=True)),
        runs=tuple(runs),
    )


def _build_gauntlet_spec(task: tasks.GauntletTask, folder: NodeFolder, name: str) -> spec.GauntletSpec:
    gate = task.form
    return spec.GauntletSpec(
        kind="gauntlet",
        game=task.game,
        candidate=folder.net(task.candidate),
        champion=None if task.champion is None else folder.net(task.champion),
        anchors=tuple(map(folder.net, task.anchors)),
        out=folder.results(task.game),
        work=folder.job(name),
        parts=folder.offered_parts(name),
        seed=task.seed,
        games=gate.games,
        games_max=gate.games_max,
        candidate_number=task.candidate_number,
        rates=spec.RequiredWinRates(random=gate.random, heuristic=gate.heuristic, champion=gate.champion),
        qualify_games=0 if gate.asked else gate.qualify_games,
        sims=gate.sims,
        search=task.search,
    )


def _build_rating_spec(task: RatingTask, folder: NodeFolder, name: str) -> spec.RatingSpec:
    links = (
        spec.RatedNetSpec(net=folder.net(link.sha256), **link.model_dump(exclude={"sha256"})) for link in task.links
    )
    baselines = (
        spec.BaselineSpec(
            net=Path(task.bundled) if baseline.sha256 is None else folder.net(baseline.sha256),
            **baseline.model_dump(exclude={"sha256"}),
        )
        for baseline in task.baselines
    )
    return spec.RatingSpec(
        **task.model_dump(exclude={"model", "links", "baselines"}),
        baselines=tuple(baselines),
        model=folder.net(task.model),
        links=tuple(links),
        out=folder.results(task.game),
        work=folder.job(name),
    )


def _resolve_model(model: str, folder: NodeFolder) -> str:
    return model if model in tasks.NET_FREE_EVALUATORS else str(folder.net(model))


def recorded_bytes_max(settings: Settings) -> int:
    """Return the disk space for recorded games of each kind, in bytes."""
    return int(settings.monitoring.recorded_games_mb * 2**20) // len(KINDS)
