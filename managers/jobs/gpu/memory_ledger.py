"""The GPU memory that jobs need, the processes on one GPU, and whether another one may join them; pure."""

from dataclasses import dataclass, field
from math import ceil, inf

from managers.deciders.scheduling.job_resources import job_devices_max
from managers.machine.gpu_probe import Gpu
from managers.state.records.tasks import TrainingTask
from ringrift_core.backoff import backoff_s
from ringrift_core.errors import RulesError
from ringrift_core.game import geometry
from ringrift_core.game.board_types import SHAPES
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.architecture_presets import NetArch
from ringrift_core.nn.net_cost import WEIGHT_BYTES, count_parameters
from ringrift_core.units import GIB

PROCESS_BYTES = GIB  # GPU memory of a process that only evaluates positions; its CUDA context takes half
BATCHES_BYTES = GIB  # a block of samples on the GPU, the batches built from it, and their scratch memory
TRAINING_BYTES_MIN = 3 * GIB  # enough to train any net, if need be by splitting its batches
WEIGHT_COPIES = 6  # the net, its average, gradients, DDP's buckets and AdamW's two moments
ACTIVATION_BYTES = 10  # per sample, cell, channel and block, in 16 bits, with the padding of hex boards and some slack
OUTER_BLOCKS = 2  # the input layer and the heads need as much memory as this many blocks
COOLDOWN_S = 300.0  # how long a GPU is avoided after a failure; doubles while training keeps failing there
COOLDOWN_MAX_S = 3600.0
PROBE_S = 5.0  # delay until a probe shows the memory of an ended process as free
SELFPLAY_SHARE = 0.5  # largest share of a GPU's memory for selfplay
MATCHES_MIN = 2  # selfplay leaves memory for this many matches beside a run
GAMES_BYTES_MIN = GIB // 4  # selfplay may always keep this much of games on its GPU, as part of PROCESS_BYTES
RESERVE_SHARE_MAX = 0.5  # largest share of a GPU's memory reserved for training; a larger run splits its batches


def required_gpu_bytes(kind: str) -> int:
    """Return the free GPU memory that a job of this kind needs to start."""
    return TRAINING_BYTES_MIN if kind == "training" else PROCESS_BYTES


def estimate_training_bytes(task: TrainingTask, parent_size: str | None, gpus: int) -> int:
    """Estimate the memory per GPU that a run needs to avoid splitting its batches, given the node's GPU count."""
    size = task.size or parent_size or ""
    try:
        arch = NetArch.parse(size)
    except RulesError:
        return TRAINING_BYTES_MIN
    cells = len(geometry.list_cells(SHAPES[ConfigKey.parse(task.game).board_type]))
    samples = task.batch // max(1, min(gpus, job_devices_max(task)))
    activation_bytes = ACTIVATION_BYTES * samples * cells * arch.channels * (arch.blocks + OUTER_BLOCKS)
    weight_bytes = WEIGHT_COPIES * WEIGHT_BYTES * count_parameters(task.game, size)
    return max(TRAINING_BYTES_MIN, PROCESS_BYTES + BATCHES_BYTES + weight_bytes + activation_bytes)


@dataclass(slots=True)
class GpuGrant:
    """The GPUs that were granted to a process."""

    gpus: tuple[Gpu, ...]
    kind: str  # the job's kind
    preemptible: bool = False  # selfplay that the node may stop and start again
    settled_at: float = inf  # when it first computed; from then on the driver's free memory includes its use
    on_gpu: bool = False  # it has reported that its net computes there
    revoked: bool = False  # it should save its games and exit
    is_exclusive: bool = False  # a run beside which no selfplay may start
    out_of_memory: bool = False
    have_ranks_failed: bool = False  # a run on several GPUs has reported a GPU error


@dataclass(slots=True)
class GpuLedger:
    """One GPU; times are monotonic seconds."""

    gpu: Gpu  # as last probed
    grants: dict[str, GpuGrant] = field(default_factory=dict)  # by process, oldest first
    reserve_bytes: int = TRAINING_BYTES_MIN  # memory that selfplay leaves free, sized for the latest run
    released_at: float = -inf
    idle_free_bytes: int | None = None  # the free memory when this node last had no process here
    has_cuda: bool = True  # False: the processes that were granted this GPU computed on the CPU
    is_low_on_memory: bool = False  # the latest run had too little memory even without selfplay
    cooldown_until: float = -inf  # applies to all jobs except training
    training_cooldown_until: float = -inf
    training_cooldown_s: float = COOLDOWN_S

    @property
    def is_training(self) -> bool:
        """Whether a run or helper has this GPU."""
        return any(grant.kind == "training" for grant in self.grants.values())

    @property
    def preemptible_grants(self) -> list[GpuGrant]:
        """The selfplay that can be preempted, oldest first."""
        return [grant for grant in self.grants.values() if grant.preemptible]

    @property
    def selfplay_bytes(self) -> int:
        """The memory for all preemptible selfplay. It leaves enough that a run and its matches need not preempt it."""
        total_bytes = self.idle_free_bytes or self.gpu.memory_bytes or 0
        left_bytes = total_bytes - self.reserve_bytes - MATCHES_MIN * PROCESS_BYTES
        return max(0, min(int(SELFPLAY_SHARE * total_bytes), left_bytes))

    def games_bytes_max(self, processes: int) -> int | None:
        """Return the memory for the games of each of this many selfplay processes, or None if it is unknown."""
        if self.gpu.memory_bytes is None:
            return None
        return max(GAMES_BYTES_MIN, self.selfplay_bytes // processes - PROCESS_BYTES)

    def free_bytes(self, without: str = "") -> float:
        """Return the free memory minus what starting processes will take, or infinity if it is unknown.

        The process named by `without` is not subtracted.
        """
        if self.gpu.memory_free_bytes is None:
            return inf
        starting = (grant for name, grant in self.grants.items() if grant.settled_at == inf and name != without)
        return self.gpu.memory_free_bytes - sum(required_gpu_bytes(grant.kind) for grant in starting)

    def is_healthy(self, now: float) -> bool:
        """Return whether selfplay and matches may use this GPU."""
        return not self.gpu.trouble and now >= self.cooldown_until

    def is_recently_used(self, now: float) -> bool:
        """Return whether the latest probe may include processes of this node."""
        return bool(self.grants) or now - self.released_at < PROBE_S

    def cannot_train_reason(self, now: float) -> str:
        """Return why training could not use this GPU even without the node's other jobs, with advice, or ""."""
        if self.gpu.trouble:
            return f"cannot be used ({self.gpu.trouble}): check dmesg and restart the machine"
        if not self.has_cuda:
            return "cannot be used by PyTorch: install a CUDA build that supports this machine's driver"
        if now < self.training_cooldown_until:
            return "failed in a recent training run: see the node's log, and run `ringrift doctor --gpu`"
        if (self.gpu.memory_bytes or inf) < TRAINING_BYTES_MIN:
            return f"has less than the {TRAINING_BYTES_MIN // GIB} GiB of memory that training needs"
        if self.free_bytes() < TRAINING_BYTES_MIN and (self.is_low_on_memory or not self.is_recently_used(now)):
            return (
                f"has less than {TRAINING_BYTES_MIN // GIB} GiB of free memory: stop other programs that use it "
                "(nvidia-smi lists them)"
            )
        return ""

    def can_admit(self, kind: str, slots: int, now: float) -> bool:
        """Return whether a process may start on this GPU. Jobs other than selfplay may count on preempting selfplay."""
        is_usable = not self.cannot_train_reason(now) if kind == "training" else self.is_healthy(now)
        if not is_usable:
            return False

        if kind == "selfplay":
            # The first process ignores the training reserve, so that a small GPU still plays between runs.
            reserve = self.reserve_bytes if self.grants else 0
            is_exclusive = self.gpu.exclusive or any(grant.is_exclusive for grant in self.grants.values())
            has_slot = len(self.grants) < (1 if is_exclusive else slots)
            return has_slot and self.free_bytes() >= PROCESS_BYTES + reserve

        # Other jobs compete for slots only with each other.
        others = [grant for grant in self.grants.values() if grant.kind != "selfplay"]
        if len(others) >= slots or (self.gpu.exclusive and len(self.grants) > len(self.preemptible_grants)):
            return False

        # Only the first match may use the memory that is reserved for training and selfplay.
        matches = sum(grant.kind != "training" for grant in others)
        spare_bytes = (self.gpu.memory_bytes or inf) - self.reserve_bytes - self.selfplay_bytes
        if kind != "training" and matches and (matches + 1) * PROCESS_BYTES > spare_bytes:
            return False

        may_gain_memory = bool(self.preemptible_grants) or now - self.released_at < PROBE_S
        return self.free_bytes() >= required_gpu_bytes(kind) or may_gain_memory

    def record_probe(self, gpu: Gpu, now: float) -> None:
        """Record the latest probe."""
        self.gpu = gpu
        if not self.is_recently_used(now):
            self.idle_free_bytes = gpu.memory_free_bytes

    def reserve_training_memory(self, wanted_bytes: int) -> None:
        """Keep this much memory free of selfplay from now on, as far as the GPU's size allows."""
        limit = int(RESERVE_SHARE_MAX * (self.gpu.memory_bytes or 0))
        self.reserve_bytes = max(TRAINING_BYTES_MIN, min(wanted_bytes, limit))

    def preempt_selfplay(self, process: str, now: float) -> bool:
        """Revoke the newest selfplay grants until a process has its memory. Return True once it need not wait."""
        selfplay_grants = self.preemptible_grants
        wanted_bytes = self.reserve_bytes if self.grants[process].kind == "training" else PROCESS_BYTES
        if selfplay_grants and (self.gpu.exclusive or self.grants[process].is_exclusive):
            surplus = selfplay_grants
        elif (free_bytes := self.free_bytes(process)) >= wanted_bytes:
            return True
        elif any(grant.revoked for grant in selfplay_grants) or now - self.released_at < PROBE_S:
            # Memory is being freed already. Wait until a probe shows it before revoking more.
            return False
        else:
            surplus_count = ceil((wanted_bytes - free_bytes) / PROCESS_BYTES)
            surplus = selfplay_grants[-surplus_count:]
        for grant in surplus:
            grant.revoked = True
        return not surplus

    def record_failure(self, kind: str, now: float) -> None:
        """Start a cooldown after a process has failed on the GPU.

        It applies to training only if training has failed.
        """
        self.cooldown_until = now + COOLDOWN_S
        if kind == "training" and now >= self.training_cooldown_until:
            self.training_cooldown_until = now + self.training_cooldown_s
            self.training_cooldown_s = backoff_s(self.training_cooldown_s, 1, COOLDOWN_MAX_S)
