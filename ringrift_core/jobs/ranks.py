"""The processes of one training run: joins those that torchrun started, and lets them stop at the same step."""

from collections.abc import Iterator
from contextlib import contextmanager

import torch
import torch.distributed as dist

from ringrift_core.errors import RulesError
from ringrift_core.jobs.spec import TrainingSpec
from ringrift_core.nn.tuning import choose_device
from ringrift_core.training.rank import Rank


@contextmanager
def ranks(spec: TrainingSpec) -> Iterator[Rank]:
    """Join the process group if torchrun started this process; yields its rank, or a single rank without torchrun."""
    if not dist.is_torchelastic_launched():
        yield Rank()
        return
    on_gpu = choose_device(spec.device).type == "cuda"
    if on_gpu:
        take_own_gpu(dist.get_node_local_rank(), torch.cuda.device_count())
    dist.init_process_group("cpu:gloo,cuda:nccl" if on_gpu else "gloo")  # `StopVote` counts on CPUs
    try:
        rank = Rank(dist.get_rank(), dist.get_world_size())
        if spec.batch % rank.of:
            raise RulesError(f"a batch of {spec.batch} cannot be divided among {rank.of} processes")
        yield rank
    finally:
        dist.destroy_process_group()


def take_own_gpu(local_rank: int, devices: int) -> None:
    """Make the GPU with this local rank the default of the process; RulesError when there are fewer GPUs than ranks."""
    if local_rank >= devices:
        raise RulesError(
            f"process {local_rank + 1} of this machine has no GPU of its own: PyTorch sees {devices}; start one "
            "process per GPU (slices of a GPU cannot train together), or use --device cpu"
        )
    torch.cuda.set_device(local_rank)


def device_of(spec: TrainingSpec) -> torch.device:
    """The device of this process: under torchrun each local rank has its own CUDA device."""
    device = choose_device(spec.device)
    if device.type == "cuda" and dist.is_initialized():
        return torch.device("cuda", dist.get_node_local_rank())
    return device


def of_first_rank(value: torch.Tensor) -> torch.Tensor:
    """Replace a tensor on the CPU by that of the first rank; all ranks must call this."""
    if dist.is_initialized():
        dist.broadcast(value, 0)
    return value


class StopVote:
    """Tells all ranks at the same step that one of them was asked to stop.

    The answer arrives one step later. So no rank waits in the middle of a step, and no GPU waits at all.
    """

    def __init__(self, rank: Rank) -> None:
        self._alone = rank.of == 1
        self._vote: tuple[dist.Work, torch.Tensor] | None = None  # of the last step

    def __call__(self, stop: bool) -> bool:  # noqa: FBT001 - this rank's own answer
        """Call this after each step; True when any rank was asked to stop before the last call, or a single one now."""
        if self._alone:
            return stop
        stopping = self.close()
        if not stopping:
            asked = torch.tensor([int(stop)])
            self._vote = dist.all_reduce(asked, dist.ReduceOp.MAX, async_op=True), asked
        return stopping

    def close(self) -> bool:
        """Wait for the last vote, which other ranks may be waiting for too; returns its result."""
        if self._vote is None:
            return False
        work, asked = self._vote
        self._vote = None
        work.wait()
        return bool(asked.item())
