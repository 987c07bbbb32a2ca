"""Trial: runs selfplay and training on all GPUs of this machine for some seconds each, and measures them.

The jobs are those of a node: the same orders, launcher, environment and number of jobs on each GPU. They work in their
own folder, with a net of random weights and with games that the heuristic plays at the beginning.
"""

import asyncio
import shutil
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import psutil

from config.environment import cache_dir
from config.schema import Settings
from managers.deciders.learning_pace import SIMS_LEAST
from managers.jobs.gpu_grants import GpuGrants, device_trouble, name_of
from managers.jobs.job_manager import JobHost
from managers.jobs.local_launcher import JOB_COMMAND, LocalLauncher
from managers.runtime.gpu_probe import Gpu, GpuProbe, Gpus
from managers.runtime.live_settings import LiveSettings
from managers.runtime.node_folder import NodeFolder
from managers.state.jobs import Job
from managers.state.ports import Child, Order, Report
from managers.state.tasks import SelfplayTask, Task, TrainingTask
from p2p.doctor.facts import Fact
from p2p.doctor.gpu.job_watch import JobWatch
from p2p.doctor.gpu.load_watch import LoadWatch, mean_load
from p2p.doctor.gpu.measured import BareNet, Measured, MeasuredGpu, NetSpec, Program, Work
from ringrift_core.capacity import CpuMeter, usable_cores
from ringrift_core.errors import RingriftError

NET_COMMAND = (sys.executable, "-P", "-m", "p2p.doctor.gpu.bare_net")
GAMES = 400  # of the heuristic, to learn from
PASSES, ROWS = 1000.0, 1 << 40  # enough that training never finishes on its own
AUTO_BATCH = 512  # what the loop chooses where one GPU plays and learns
END_S = 1.0  # until the driver has forgotten processes that ended
LOOKS, LOOK_S = 8, 0.25  # at the GPUs before anything runs there

Found = dict[str, dict[str, Fact]]  # by UUID of the GPU, then by field of MeasuredGpu


@dataclass(frozen=True, slots=True)
class Plan:
    """What is measured, and for how long; all of it within ten minutes."""

    game: str = "hex8_2p"
    size: str = "small"
    begin_s: float = 240.0  # at most, for games and a net; on a new machine the rules are compiled first
    total_s: float = 560.0  # at most, for all; the net alone has what the others leave, because it may be compiled
    start_s: float = 60.0  # at most, until all jobs of a kind compute
    settle_s: float = 25.0  # until selfplay has most of its games in play
    measure_s: float = 15.0
    job_command: Sequence[str] = JOB_COMMAND
    net_command: Sequence[str] = NET_COMMAND

    @property
    def most_s(self) -> float:
        """The longest time that the jobs of one kind may take."""
        return self.start_s + self.settle_s + self.measure_s


class TrialError(RingriftError):
    """The preparations failed, so that no GPU can be measured."""


class Trial:
    """Measures the GPUs that `probe` finds; `say` gets a line before each part."""

    def __init__(
        self, settings: Settings, plan: Plan, folder: Path, probe: GpuProbe, say: Callable[[str], None]
    ) -> None:
        """`folder` is empty, and the caller removes it."""
        self._settings = settings
        self._plan = plan
        self._folder = NodeFolder(folder)
        self._host = JobHost("doctor", 1, LiveSettings(settings), self._folder)
        self._probe = probe
        self._say = say
        self._cores = settings.node.cores or usable_cores()
        self._load = LoadWatch(probe.look)
        self._decisions_per_game = 0.0

    async def run(self) -> Measured:
        """Measure everything; RingriftError when the preparations fail."""
        before = [await asyncio.to_thread(self._probe.look)]
        working = [gpu for gpu in before[0].devices if not gpu.trouble]
        if not working:
            return self._measured((), why_none(before[0], self._probe.visible))
        for _ in range(LOOKS):
            await asyncio.sleep(LOOK_S)
            before.append(await asyncio.to_thread(self._probe.look))
        found: Found | RingriftError
        async with self._launcher(self._plan.job_command) as jobs, self._launcher(self._plan.net_command) as nets:
            watching = asyncio.create_task(self._load.run())
            try:
                found = await self._find(jobs, nets, working)
            except RingriftError as error:  # raised below, because the launchers would wrap it into a group
                found = error
            finally:
                watching.cancel()
        if isinstance(found, RingriftError):
            raise found
        await asyncio.sleep(END_S)
        after = await asyncio.to_thread(self._probe.look)
        broken = [gpu for gpu in before[0].devices if gpu.trouble]
        return self._measured(
            (
                *(described(gpu, before, after, found.get(gpu.uuid, {}), self._load) for gpu in working),
                *(MeasuredGpu(index=it.index, name=it.name, uuid=it.uuid, net=broken_net(it)) for it in broken),
            )
        )

    async def _find(self, jobs: LocalLauncher, nets: LocalLauncher, gpus: Sequence[Gpu]) -> "Found":
        plan, end = self._plan, time.monotonic() + self._plan.total_s
        self._say(f"1 of 4: generating training games, at most {plan.begin_s:.0f} s")
        try:
            sha256 = await self._prepare(jobs, nets)
        except TrialError as error:
            raise TrialError(f"cannot set up the test: {error}") from None
        net_s = end - time.monotonic() - 2 * plan.most_s
        self._say(f"2 of 4: measuring the net alone, at most {net_s:.0f} s")
        bare = await asyncio.gather(*(self._bare(nets, gpu, sha256, net_s) for gpu in gpus))
        able = [gpu for gpu, net in zip(gpus, bare, strict=True) if not net.trouble]
        self._say(f"3 of 4: measuring selfplay, at most {plan.most_s:.0f} s")
        selfplay = await self._work(jobs, able, self._selfplay(sha256), self._cores)
        self._say(f"4 of 4: measuring training, at most {plan.most_s:.0f} s")
        training = await self._work(jobs, able, self._training(sha256), len(able))
        found: Found = {gpu.uuid: {"net": net} for gpu, net in zip(gpus, bare, strict=True)}
        for gpu in able:
            found[gpu.uuid] |= {"selfplay": selfplay[gpu.uuid], "training": training[gpu.uuid]}
        return found

    def _measured(self, gpus: tuple[MeasuredGpu, ...], trouble: str = "") -> Measured:
        slots = self._settings.jobs.gpu_slots_per_device
        return Measured(
            trouble=trouble,
            game=self._plan.game,
            size=self._plan.size,
            cores=self._cores,
            slots=None if slots == "auto" else slots,
            batch=self._batch,
            threads=self._host.threads(self._job("training", self._training("0" * 64)), self._training_cores, 1),
            precision=self._settings.training.precision,
            choices=str(cache_dir() / "tuning"),
            gpus=gpus,
        )

    @asynccontextmanager
    async def _launcher(self, command: Sequence[str]) -> AsyncIterator[LocalLauncher]:
        async with LocalLauncher(self._folder.jobs, self._folder.job_logs, command=command) as launcher:
            yield launcher

    # ---- preparations, and the bare net ----

    async def _prepare(self, jobs: LocalLauncher, nets: LocalLauncher) -> str:
        """Play games for training and make a net; returns its digest."""
        games = SelfplayTask(game=self._plan.game, model="heuristic", games=GAMES, sims=0)
        playing = await jobs.start(await self._host.order(self._job("games", games), 1))
        made = await self._done(await nets.start(self._net_order("make", only_make=True)), self._plan.begin_s)
        sha256 = str(made["sha256"])
        await asyncio.to_thread(shutil.move, self._made, self._folder.net(sha256))
        done = await self._done(playing, self._plan.begin_s)
        self._decisions_per_game = float(str(done["decisions"])) / GAMES
        return sha256

    @property
    def _made(self) -> Path:
        return self._folder.models / "versions" / "made.pth"

    def _net_order(self, name: str, gpu: Gpu | None = None, sha256: str = "", *, only_make: bool = False) -> Order:
        plan = self._plan
        spec = NetSpec(
            game=plan.game,
            size=plan.size,
            net=self._made if only_make else self._folder.net(sha256),
            shards=self._folder.shards(plan.game),
            batch=self._batch,
            only_make=only_make,
        )
        content, folder = spec.model_dump_json().encode(), self._folder.job(name)
        return Order(name, 1, "net", content, folder, gpu=None if gpu is None else name_of(gpu))

    async def _bare(self, nets: LocalLauncher, gpu: Gpu, sha256: str, limit_s: float) -> BareNet:
        try:
            child = await nets.start(self._net_order(f"net-{gpu.index}", gpu, sha256))
            report = await self._done(child, limit_s)
        except TrialError as error:
            return BareNet(trouble=f"the net does not run on this GPU: {error}; check dmesg and restart the machine")
        return BareNet.model_validate(report["net"])

    async def _done(self, child: Child, limit_s: float) -> Report:
        """The last report of a job that ends on its own; TrialError when it fails or takes too long."""
        watch = JobWatch("", "", child)
        try:
            async with asyncio.timeout(limit_s):
                await watch.read()
        except TimeoutError:
            await child.stop(0.0)
            raise TrialError(f"not finished after {limit_s:.0f} s") from None
        if watch.ending is None or watch.ending.code != 0:
            raise TrialError("" if watch.ending is None else watch.ending.error)
        return watch.last

    # ---- jobs as a node runs them ----

    @property
    def _batch(self) -> int:
        chosen = self._settings.training.batch_size
        return AUTO_BATCH if chosen == "auto" else chosen

    @property
    def _training_cores(self) -> int:
        return self._settings.training.threads or 1

    def _job(self, name: str, task: Task) -> Job:
        return Job(id=name, task=task, priority=0, cores=1, attempts_max=1, queued_at=0.0, fence=1)

    def _selfplay(self, sha256: str) -> SelfplayTask:
        chosen = self._settings.selfplay
        return SelfplayTask(
            game=self._plan.game,
            model=sha256,
            sims=SIMS_LEAST if chosen.sims == "auto" else chosen.sims,
            cheap_sims=chosen.cheap_sims,
            full_share=chosen.full_share,
            opening_max=chosen.opening_max,
            drawn_decisions=chosen.drawn_decisions,
        )

    def _training(self, sha256: str) -> TrainingTask:
        chosen = self._settings.training
        return TrainingTask(
            game=self._plan.game,
            parent=sha256,
            seed=1,
            steps=1 << 30,
            rows_made=ROWS,
            games_made=GAMES,
            batch=self._batch,
            passes=PASSES,
            max_age_hours=0.0,
            save_every=1 << 30,
            precision=chosen.precision,
        )

    async def _work(self, jobs: LocalLauncher, gpus: Sequence[Gpu], task: Task, count: int) -> dict[str, Work]:
        """Run `count` jobs, as far as a node would give GPUs to them, and measure them together; by UUID."""
        if not gpus:
            return {}
        grants = GpuGrants.of(self._host.live_settings, lambda: tuple(gpus))
        cores = self._training_cores if task.kind == "training" else 1
        watches: list[JobWatch] = []
        reading: list[asyncio.Task[None]] = []
        try:
            for name in (f"{task.kind}-{number}" for number in range(count)):
                if granted := grants.take(name, task.kind):
                    order = await self._host.order(self._job(name, task), cores, name_of(granted[0]))
                    watches.append(JobWatch(granted[0].uuid, task.kind, await jobs.start(order)))
                    reading.append(asyncio.create_task(watches[-1].read()))
            return await self._watched(task, gpus, watches)
        finally:
            await asyncio.gather(*(it.child.stop(0.0) for it in watches))
            await asyncio.gather(*reading)

    async def _watched(self, task: Task, gpus: Sequence[Gpu], watches: Sequence[JobWatch]) -> dict[str, Work]:
        plan = self._plan
        with suppress(TimeoutError):
            async with asyncio.timeout(plan.start_s):
                await asyncio.gather(*(it.settled.wait() for it in watches))
        await asyncio.sleep(plan.settle_s if task.kind == "selfplay" else 0.0)
        meter = CpuMeter()
        meter.percent()
        since, before_s = time.monotonic(), {it.child.name: it.child.usage().cpu_s for it in watches}
        await asyncio.sleep(plan.measure_s)
        until, machine = time.monotonic(), round(meter.percent() / 100, 3)
        found = {}
        for gpu in gpus:
            mine = [it for it in watches if it.uuid == gpu.uuid]
            rates = [it.rates(since, until) for it in mine]
            used_s = sum(it.child.usage().cpu_s - before_s[it.child.name] for it in mine)
            decisions = sum(it.get("decisions", 0.0) for it in rates)
            selfplay = task.kind == "selfplay"
            batch = 1 if selfplay else self._batch
            found[gpu.uuid] = Work(
                jobs=len(mine),
                per_s=round(batch * sum(it["judged" if selfplay else "step"] for it in rates), 1),
                games_per_h=round(3600 * decisions / self._decisions_per_game) if selfplay else None,
                busy_share=self._load.busy_share(gpu.uuid, since, until),
                cores_busy=round(used_s / (until - since), 2),
                machine_busy_share=machine,
                trouble=trouble_of(gpu, mine, plan.start_s),
            )
        return found


def why_none(found: Gpus, visible: str | None) -> str:
    """Why no GPU can be measured; "" if the machine has none."""
    broken = [f"GPU {gpu.index} cannot be used ({gpu.trouble}); see dmesg" for gpu in found.devices]
    if found.trouble or broken:
        return found.trouble or broken[0]
    return "" if visible is None else f"CUDA_VISIBLE_DEVICES is {visible!r} and hides all GPUs; unset it"


def trouble_of(gpu: Gpu, watches: Iterable[JobWatch], start_s: float) -> str:
    """Why jobs did not compute on the GPU that they were granted; "" if all did."""
    for it in watches:
        if it.ending is not None:
            return f"a job ended: {it.ending.error or it.ending.cause.value}"
        if not it.works:
            return f"a job did not start computing within {start_s:.0f} s"
        if trouble := device_trouble(name_of(gpu), it.device):
            return f"a job ran on the wrong device: {trouble}"
    return ""


def described(gpu: Gpu, before: Sequence[Gpus], after: Gpus, found: Mapping[str, Fact], load: LoadWatch) -> MeasuredGpu:
    """A GPU with what was `found` there, and with those who used it before and after, when no job of ours ran."""
    programs = {it.pid: it for looked in (after, *before) for it in looked.programs if it.uuid == gpu.uuid}
    looks = [it for looked in before[1:] for it in looked.devices if it.uuid == gpu.uuid]
    return MeasuredGpu(
        index=gpu.index,
        name=gpu.name,
        uuid=gpu.uuid,
        memory_bytes=gpu.memory_bytes,
        memory_free_bytes=gpu.memory_free_bytes,
        load_before=mean_load(looks),
        programs=tuple(Program(pid=it.pid, name=it.name, memory_bytes=it.memory_bytes) for it in programs.values()),
        heat=load.heat(gpu.uuid),
    ).model_copy(update=dict(found))


def broken_net(gpu: Gpu) -> BareNet:
    """What is known of a net on a GPU that the driver reports as broken."""
    return BareNet(trouble=f"it cannot be used ({gpu.trouble}); check dmesg and restart the machine")


def running_jobs() -> int:
    """How many jobs of RingRift run on this machine, for any user."""
    found = psutil.process_iter(["cmdline"])
    return sum(any(word.startswith("ringrift_core.jobs") for word in it.info["cmdline"] or ()) for it in found)
