"""GpuBenchmark: runs selfplay and then training on all GPUs of this machine, and measures them.

The jobs are those of a node: the same job specs, launcher and environment, and one process on each GPU. They
work in their own folder, with the net of `ringrift bench` and with games that the heuristic plays at the beginning.
"""

import asyncio
import shutil
import sys
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import psutil

from managers.jobs.gpu.allocator import WHOLE_GPU_PREFIX, cuda_device_id, cuda_visible_devices
from managers.jobs.local.launcher import JOB_COMMAND, LocalLauncher
from managers.jobs.node_context import JobNodeContext
from managers.machine.gpu_probe import Gpu, GpuProbe, GpuSnapshot
from managers.machine.node_folder import NodeFolder
from managers.runtime.live_settings import LiveSettings
from managers.state.ports import JobMessage, JobProcess, LaunchRequest
from managers.state.records.tasks import SelfplayTask, TrainingTask
from p2p.doctor.facts import FactModel
from p2p.doctor.gpu.job_runner import BenchmarkJobRunner, build_benchmark_job
from p2p.doctor.gpu.monitors import GpuLoadMonitor, JobMonitor, mean_utilization
from p2p.doctor.gpu.results import (
    AllReduceResult,
    AllReduceSpec,
    ForeignGpuProcess,
    GpuBenchmarkReport,
    GpuMeasurement,
    NetBenchmarkResult,
    NetBenchmarkSpec,
)
from p2p.doctor.gpu.workload_meter import WorkloadMeter
from ringrift_core.config.environment import cache_dir
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RingriftError
from ringrift_core.system.resources import usable_cores
from ringrift_core.training.stages import TRAINED

NET_COMMAND = (sys.executable, "-P", "-m", "p2p.doctor.gpu.bare_net")
ALL_REDUCE_COMMAND = (sys.executable, "-P", "-m", "p2p.doctor.gpu.all_reduce")
GAMES = 400  # heuristic games that serve as training data
# Large enough that training never finishes on its own.
PASSES = 1000.0
SAMPLES = 1 << 40
STEPS = 1 << 30
AUTO_BATCH = 512  # a batch size that the loop chooses on a single GPU
END_S = 1.0  # time for the driver to forget processes that have ended
IDLE_PROBES = 8  # readings of each GPU's load before the benchmark starts
IDLE_PROBE_S = 0.25  # interval between those readings

ResultsByGpu = dict[str, dict[str, FactModel | int | None]]  # by UUID of the GPU, then by field of GpuMeasurement


@dataclass(frozen=True, slots=True)
class GpuBenchmarkPlan:
    """What to measure, and for how long. The defaults finish within ten minutes."""

    game: str = "hex8_2p"
    size: str = "small"
    begin_s: float = 240.0  # limit for generating games and a net; a new machine compiles the rules first
    total_s: float = 585.0  # overall limit; the bare net gets all spare time, because it may compile kernels
    start_s: float = 60.0  # limit for all jobs of a kind to start computing
    settle_s: float = 25.0  # time for selfplay to get most of its games under way
    measure_s: float = 15.0
    limit_s: float = 20.0  # limit for one measurement of speed or memory
    net_changes: int = 5  # how often selfplay switches nets
    job_command: Sequence[str] = JOB_COMMAND
    net_command: Sequence[str] = NET_COMMAND
    all_reduce_command: Sequence[str] = ALL_REDUCE_COMMAND
    all_reduce_s: float = 90.0  # limit for the ranks to start and to sum a tensor

    @property
    def jobs_time_limit_s(self) -> float:
        """The longest time for all jobs: two kinds start, and there are three measurements."""
        return 2 * self.start_s + self.settle_s + 3 * self.limit_s


class BenchmarkError(RingriftError):
    """The preparations failed, so that no GPU can be measured."""


class BenchmarkTimeoutError(BenchmarkError):
    """A step of the test took too long, which does not prove a fault."""


class GpuBenchmark:
    """Measures the GPUs that `probe` finds. `announce` is called with a message before each stage."""

    def __init__(
        self, settings: Settings, plan: GpuBenchmarkPlan, folder: Path, probe: GpuProbe, announce: Callable[[str], None]
    ) -> None:
        """Work in the empty `folder`, which the caller removes afterwards."""
        self._settings = settings
        self._plan = plan
        self._folder = NodeFolder(folder)
        self._host = JobNodeContext("doctor", 1, LiveSettings(settings), self._folder)
        self._probe = probe
        self._announce = announce
        self._cores = settings.node.cores or usable_cores()
        self._load = GpuLoadMonitor(probe.look)
        self._decisions_per_game = 0.0

    async def run(self) -> GpuBenchmarkReport:
        """Measure everything; RingriftError when the preparations fail."""
        snapshots_before = [await asyncio.to_thread(self._probe.look)]
        working_gpus = [gpu for gpu in snapshots_before[0].devices if not gpu.trouble]
        if not working_gpus:
            return self._build_report((), explain_no_usable_gpu(snapshots_before[0], self._probe.visible))

        # Sample the load before any job starts, to detect other programs on the GPUs.
        for _ in range(IDLE_PROBES):
            await asyncio.sleep(IDLE_PROBE_S)
            snapshots_before.append(await asyncio.to_thread(self._probe.look))

        deadline = time.monotonic() + self._plan.total_s
        all_reduce = await self.check_all_reduce(working_gpus)

        outcome: ResultsByGpu | RingriftError
        async with (
            self._open_launcher(self._plan.job_command) as job_launcher,
            self._open_launcher(self._plan.net_command) as net_launcher,
        ):
            monitoring = asyncio.create_task(self._load.run())
            try:
                outcome = await self._run_all_stages(job_launcher, net_launcher, working_gpus, deadline)
            except RingriftError as error:  # raised below, or the launchers would wrap it in an ExceptionGroup
                outcome = error
            finally:
                monitoring.cancel()
        if isinstance(outcome, RingriftError):
            raise outcome

        await asyncio.sleep(END_S)
        snapshot_after = await asyncio.to_thread(self._probe.look)
        gpus = [
            build_gpu_measurement(gpu, snapshots_before, snapshot_after, outcome.get(gpu.uuid, {}), self._load)
            for gpu in working_gpus
        ]
        broken_gpus = [gpu for gpu in snapshots_before[0].devices if gpu.trouble]
        gpus += [
            GpuMeasurement(index=gpu.index, name=gpu.name, uuid=gpu.uuid, net=broken_gpu_result(gpu))
            for gpu in broken_gpus
        ]
        return self._build_report(tuple(gpus)).model_copy(update={"all_reduce": all_reduce})

    async def check_all_reduce(self, gpus: Sequence[Gpu]) -> AllReduceResult | None:
        """Run one all-reduce on these GPUs. Return None if training could not use more than one of them."""
        whole_gpus = [gpu for gpu in gpus if cuda_device_id(gpu).startswith(WHOLE_GPU_PREFIX)]
        count = len(whole_gpus)
        if count < 2:
            return None

        self._announce(f"checking that {count} GPUs can train together, at most {self._plan.all_reduce_s:.0f} s")
        spec = AllReduceSpec(ranks=count).model_dump_json().encode()
        name = "all-reduce"
        request = LaunchRequest(name, 1, "net", spec, self._folder.job(name), gpu=cuda_visible_devices(whole_gpus))
        async with self._open_launcher(self._plan.all_reduce_command) as launcher:
            try:
                await self._wait_for_final_report(await launcher.start(request), self._plan.all_reduce_s)
            except RingriftError as error:
                return AllReduceResult(gpus=count, error=str(error))
        return AllReduceResult(gpus=count)

    async def _run_all_stages(
        self, jobs: LocalLauncher, nets: LocalLauncher, gpus: Sequence[Gpu], end: float
    ) -> "ResultsByGpu":
        plan = self._plan
        self._announce(f"1 of 5: generating training games, at most {plan.begin_s:.0f} s")
        try:
            sha256 = await self._generate_games_and_net(jobs, nets)
        except BenchmarkError as error:
            raise BenchmarkError(f"cannot set up the test: {error}") from None

        net_s = max(plan.start_s, end - time.monotonic() - plan.jobs_time_limit_s)
        self._announce(f"2 of 5: measuring the net alone and the search, at most {net_s:.0f} s")
        threads = max(1, self._cores // len(gpus))
        launches = [self._build_bare_net_launch(f"net-{gpu.index}", gpu, threads) for gpu in gpus]
        net_results = await asyncio.gather(*(self._benchmark_net_alone(nets, launch, net_s) for launch in launches))

        usable_gpus = [gpu for gpu, net in zip(gpus, net_results, strict=True) if not net.trouble]
        job_results = await self._run_jobs(jobs, usable_gpus, sha256) if usable_gpus else {}
        return {
            gpu.uuid: {"net": net, **job_results.get(gpu.uuid, {})} for gpu, net in zip(gpus, net_results, strict=True)
        }

    def _build_report(self, gpus: tuple[GpuMeasurement, ...], problem: str = "") -> GpuBenchmarkReport:
        training = build_benchmark_job("training", self._training_task("0" * 64))
        return GpuBenchmarkReport(
            trouble=problem,
            game=self._plan.game,
            size=self._plan.size,
            cores=self._cores,
            batch=self._batch_size,
            threads=self._host.thread_count(training, self._training_cores, 1),
            precision=self._settings.training.precision,
            choices=str(cache_dir() / "tuning"),
            gpus=gpus,
        )

    @asynccontextmanager
    async def _open_launcher(self, command: Sequence[str]) -> AsyncIterator[LocalLauncher]:
        async with LocalLauncher(self._folder.jobs, self._folder.job_logs, command=command) as launcher:
            yield launcher

    # ---- preparations, and the bare net ----

    async def _generate_games_and_net(self, jobs: LocalLauncher, nets: LocalLauncher) -> str:
        """Play games for training and make a net; returns its digest."""
        selfplay_task = SelfplayTask(game=self._plan.game, model="heuristic", games=GAMES, sims=0)
        games_process = await jobs.start(
            await self._host.prepare_launch_request(build_benchmark_job("games", selfplay_task), 1)
        )
        net_process = await nets.start(self._build_bare_net_launch("make"))
        net_report = await self._wait_for_final_report(net_process, self._plan.begin_s)
        sha256 = str(net_report["sha256"])
        # Selfplay switches between the two copies when memory growth is measured.
        await asyncio.to_thread(shutil.copy, self._made_net_path, self._folder.net(sha256))
        games_report = await self._wait_for_final_report(games_process, self._plan.begin_s)
        self._decisions_per_game = float(str(games_report["decisions"])) / GAMES
        return sha256

    @property
    def _made_net_path(self) -> Path:
        return self._folder.models / "versions" / "made.pth"

    def _build_bare_net_launch(self, name: str, gpu: Gpu | None = None, threads: int = 1) -> LaunchRequest:
        """Build the request that measures a GPU or, without one, makes the net."""
        plan = self._plan
        selfplay = self._selfplay_task("0" * 64)
        spec = NetBenchmarkSpec(
            game=plan.game,
            size=plan.size,
            net=self._made_net_path,
            shards=self._folder.shards(plan.game),
            batch=self._batch_size,
            sims=selfplay.sims,
            search_version=selfplay.search_version,
            threads=threads,
            only_make=gpu is None,
        )
        content = spec.model_dump_json().encode()
        folder = self._folder.job(name)
        return LaunchRequest(name, 1, "net", content, folder, gpu=None if gpu is None else cuda_device_id(gpu))

    async def _benchmark_net_alone(
        self, nets: LocalLauncher, launch: LaunchRequest, limit_s: float
    ) -> NetBenchmarkResult:
        try:
            report = await self._wait_for_final_report(await nets.start(launch), limit_s)
        except BenchmarkTimeoutError as error:
            return NetBenchmarkResult(
                trouble=f"the test of the net {error}; try again when the GPU is idle, and check dmesg"
            )
        except BenchmarkError as error:
            problem = f"the net does not run on this GPU: {error}; check dmesg and restart the machine"
            return NetBenchmarkResult(trouble=problem)
        return NetBenchmarkResult.model_validate(report["net"])

    async def _wait_for_final_report(self, child: JobProcess, limit_s: float) -> JobMessage:
        """Wait for a job to end and return its last report. Raises BenchmarkError if it fails or takes too long."""
        monitor = JobMonitor("", child)
        try:
            async with asyncio.timeout(limit_s):
                await monitor.read_reports()
        except TimeoutError:
            await child.stop(0.0)
            raise BenchmarkTimeoutError(f"timed out: not finished after {limit_s:.0f} s") from None
        if monitor.ending is None or monitor.ending.code != 0:
            raise BenchmarkError("" if monitor.ending is None else monitor.ending.error)
        return monitor.last

    # ---- jobs as a node runs them ----

    @property
    def _batch_size(self) -> int:
        batch_size = self._settings.training.batch_size
        return AUTO_BATCH if batch_size == "auto" else batch_size

    @property
    def _training_cores(self) -> int:
        return self._settings.training.threads or 1

    def _selfplay_task(self, sha256: str) -> SelfplayTask:
        """Selfplay as the loop plays it with a trained net, unless the settings say otherwise."""
        selfplay = self._settings.selfplay
        return SelfplayTask(
            game=self._plan.game,
            model=sha256,
            sims=TRAINED.sims if selfplay.sims == "auto" else selfplay.sims,
            cheap_sims=selfplay.cheap_sims,
            full_share=selfplay.full_share or 1.0,
            opening_max=selfplay.opening_max,
            drawn_decisions=selfplay.drawn_decisions,
            search_version=TRAINED.search_version if selfplay.search_version == "auto" else selfplay.search_version,
        )

    def _training_task(self, sha256: str) -> TrainingTask:
        training = self._settings.training
        return TrainingTask(
            game=self._plan.game,
            parent=sha256,
            seed=1,
            steps=STEPS,
            rows_made=SAMPLES,
            games_made=GAMES,
            batch=self._batch_size,
            passes=PASSES,
            max_age_hours=0.0,
            save_every=STEPS,
            precision=training.precision,
        )

    async def _run_jobs(self, launcher: LocalLauncher, gpus: Sequence[Gpu], sha256: str) -> "ResultsByGpu":
        await asyncio.sleep(END_S)  # the bare net's memory must not count as taken
        runner = BenchmarkJobRunner(self._host, launcher, lambda: tuple(map(self._load.latest_reading, gpus)))
        try:
            return await self._measure_jobs(runner, sha256)
        finally:
            await runner.stop()

    async def _measure_jobs(self, jobs: BenchmarkJobRunner, sha256: str) -> "ResultsByGpu":
        """Measure selfplay, its memory across changes of net, and training."""
        plan = self._plan
        nets = (self._folder.net(sha256), self._made_net_path)
        meter = WorkloadMeter(jobs, self._load, self._batch_size, self._decisions_per_game, plan.start_s, plan.limit_s)

        self._announce("3 of 5: measuring selfplay")
        await jobs.start(self._selfplay_task(sha256))
        await jobs.wait_until_jobs_satisfy("selfplay", lambda job: job.is_computing, time.monotonic() + plan.start_s)
        await asyncio.sleep(plan.settle_s)
        selfplay = await meter.measure_job_throughput("selfplay", plan.measure_s)

        self._announce("4 of 5: measuring selfplay's memory with changes of net")
        growth = await meter.measure_memory_growth(nets, plan.net_changes)
        await jobs.stop()

        self._announce("5 of 5: measuring training")
        await jobs.start(self._training_task(sha256), self._training_cores)
        await jobs.wait_until_jobs_satisfy("training", lambda job: job.is_computing, time.monotonic() + plan.start_s)
        training = await meter.measure_job_throughput("training", plan.measure_s)
        return {
            uuid: {
                "selfplay": selfplay[uuid],
                "training": training[uuid],
                "net_changes": meter.net_changes,
                "growth_per_net_bytes": growth[uuid],
            }
            for uuid in selfplay
        }


def explain_no_usable_gpu(snapshot: GpuSnapshot, visible: str | None) -> str:
    """Why no GPU can be measured; "" if the machine has none."""
    broken = [f"GPU {gpu.index} cannot be used ({gpu.trouble}); see dmesg" for gpu in snapshot.devices]
    if snapshot.trouble or broken:
        return snapshot.trouble or broken[0]
    return "" if visible is None else f"CUDA_VISIBLE_DEVICES is {visible!r} and hides all GPUs; unset it"


def build_gpu_measurement(
    gpu: Gpu,
    before: Sequence[GpuSnapshot],
    after: GpuSnapshot,
    results: Mapping[str, FactModel | int | None],
    load: GpuLoadMonitor,
) -> GpuMeasurement:
    """Combine a GPU's results with its use by other programs `before` and `after` the benchmark."""
    programs = {
        program.pid: program
        for snapshot in (after, *before)
        for program in snapshot.programs
        if program.uuid == gpu.uuid
    }
    readings = [device for snapshot in before[1:] for device in snapshot.devices if device.uuid == gpu.uuid]
    return GpuMeasurement(
        index=gpu.index,
        name=gpu.name,
        uuid=gpu.uuid,
        memory_bytes=gpu.memory_bytes,
        memory_free_bytes=gpu.memory_free_bytes,
        load_before=mean_utilization(readings),
        programs=tuple(
            ForeignGpuProcess(pid=program.pid, name=program.name, memory_bytes=program.memory_bytes)
            for program in programs.values()
        ),
        heat=load.thermal_stats(gpu.uuid),
    ).model_copy(update=dict(results))


def broken_gpu_result(gpu: Gpu) -> NetBenchmarkResult:
    """Build the failed result for a GPU that the driver reports as broken."""
    return NetBenchmarkResult(trouble=f"it cannot be used ({gpu.trouble}); check dmesg and restart the machine")


def count_ringrift_jobs_on_host() -> int:
    """How many jobs of RingRift run on this machine, for any user."""
    command_lines = (process.info["cmdline"] or () for process in psutil.process_iter(["cmdline"]))
    return sum(any(arg.startswith("ringrift_core.jobs") for arg in command) for command in command_lines)
