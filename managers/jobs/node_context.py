"""JobNodeContext: turns a job into a launch request, with this node's settings, folders and memory."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass

from managers.deciders.scheduling.job_resources import MATCH_KINDS, MATCH_THREADS_MAX
from managers.jobs.memory_budget import gpu_selfplay_budget, job_memory_budget
from managers.jobs.net_updater import initial_net_symlink, repoint_symlink
from managers.jobs.spec_builder import (
    build_job_spec,
    ddp_group_options,
    recorded_bytes_max,
    shard_writing_options,
)
from managers.machine.node_folder import NodeFolder
from managers.runtime.live_settings import LiveSettings
from managers.state.ports import (
    LaunchRequest,
)
from managers.state.records.jobs import Job
from managers.state.records.tasks import TrainingTask
from ringrift_core.config.schema import Settings
from ringrift_core.errors import StorageError
from ringrift_core.jobs.spec import GameRecordingSpec, GauntletSpec, SelfplaySpec
from ringrift_core.storage import make_folder
from ringrift_core.system.resources import usable_cores

# Threads of a training run for each GPU. They replay its window, on the cores that are kept for selfplay.
THREADS_PER_GPU = 4
# Begins the names of jobs that are not in the state (NoQuorumSelfplay, LocalTrainingRunner); their owners remove their
# folders.
LOCAL_JOB_PREFIX = "own-"


@dataclass(frozen=True, slots=True)
class JobNodeContext:
    """The node on which jobs run: its name and session, its settings, its folder."""

    node: str
    session: int
    live_settings: LiveSettings
    folder: NodeFolder
    is_guest: bool = False

    @property
    def settings(self) -> Settings:
        """The settings for this node's jobs now."""
        return self.live_settings.for_own_jobs

    @property
    def trusted_network(self) -> str | None:
        """The network in which this node's jobs may use torch.distributed, or None if they may not."""
        settings = self.settings
        is_excluded = self.is_guest or settings.uses_slurm or settings.training.machines == 1
        return None if is_excluded else settings.training.trusted_network

    @property
    def published_hosts(self) -> tuple[str, ...]:
        """The hosts at which the other members reach this node."""
        state = self.live_settings.state
        member = None if state is None else state.members.get(self.node)
        return () if member is None else member.hosts

    async def prepare_launch_request(self, job: Job, cores: int, gpus: str = "", node_gpus: int = 0) -> LaunchRequest:
        """Make the folders of a job and return its launch request. Raises StorageError if they cannot be made.

        `gpus` names the job's GPUs. The node has `node_gpus`, whose selfplay divides its cores and memory, and
        leaves most cores idle for matches.
        """
        folder = self.folder
        settings = self.settings
        node_cores = settings.node.cores or await asyncio.to_thread(usable_cores)
        devices = len(gpus.split(",")) if gpus else 0
        threads = self.thread_count(job, cores, devices)
        spec = build_job_spec(job, folder, cores=threads, seed=settings.seed, precision=settings.training.precision)

        # Add the options that depend on this node and on the kind of job.
        if isinstance(spec, SelfplaySpec | GauntletSpec):
            bytes_max = recorded_bytes_max(settings)
            if bytes_max:
                spec = spec.model_copy(update={"record": GameRecordingSpec(folder=folder.games, bytes_max=bytes_max)})
        kind = job.process_kind
        memory = await asyncio.to_thread(job_memory_budget, kind, cores, settings, max(1, devices))
        if isinstance(spec, SelfplaySpec):
            options = shard_writing_options(self.live_settings, folder, job, is_guest=self.is_guest, on_gpu=devices > 0)
            if devices:  # it uses these threads only if it searches faster on them than on the GPU
                options["threads"] = max(1, node_cores // max(devices, node_gpus))
                memory = await asyncio.to_thread(gpu_selfplay_budget, max(devices, node_gpus), settings)
            spec = spec.model_copy(update={"memory_bytes_max": memory.planned_bytes, **options})
        if kind == "training" and not job.id.startswith(LOCAL_JOB_PREFIX):
            network = self.trusted_network
            is_auto = settings.training.machines == "auto"
            options = await asyncio.to_thread(
                ddp_group_options, job, folder, network, only_if_faster=is_auto, preferred=self.published_hosts
            )
            spec = spec.model_copy(update=options)

        game = job.game
        for path in (folder.shards(game), folder.fetched_shards(game), folder.results(game), folder.job(job.id)):
            await asyncio.to_thread(make_folder, path)

        # Selfplay reads its net through a link, so that the node can switch nets while it runs.
        link = initial_net_symlink(job, folder)
        if link is not None:
            with suppress(StorageError):  # on a disk without links it plays with this net until it ends
                await asyncio.to_thread(repoint_symlink, link.link, folder.net(link.net))
                spec = spec.model_copy(update={"model": str(link.link)})

        return LaunchRequest(
            name=job.id,
            fence=job.fence,
            kind=kind,
            spec=spec.model_dump_json().encode(),
            folder=folder.job(job.id),
            cores=cores,
            gpu=gpus or None,
            memory_bytes_max=memory.bytes_max,
            spare_cores=min(node_cores, MATCH_THREADS_MAX) if node_gpus and kind in MATCH_KINDS else 1,
        )

    def thread_count(self, job: Job, cores: int, devices: int) -> int:
        """Return how many threads or processes a job may use for computing."""
        training = self.settings.training
        if devices and job.process_kind == "training" and training.threads is None:
            return max(cores, devices * THREADS_PER_GPU)
        return max(cores, training.bootstrap_threads or 1) if is_bootstrap_training(job) else cores


def is_bootstrap_training(job: Job) -> bool:
    """Return whether a job trains the first net of a configuration.

    It may use more threads, because selfplay is paused.
    """
    return isinstance(job.task, TrainingTask) and job.task.parent is None and not job.id.startswith(LOCAL_JOB_PREFIX)
