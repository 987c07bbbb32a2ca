"""The processes of one training run: joins those that torchrun started, and lets them stop at the same step."""

import atexit
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import torch
import torch.distributed as dist

from ringrift_core.config.environment import copy_environment
from ringrift_core.errors import InvalidArgumentError, PreconditionError, TrainingError
from ringrift_core.jobs.ddp.group_messages import PEER_LOST
from ringrift_core.jobs.spec import TrainingSpec
from ringrift_core.nn.autotune.inference_settings import choose_device
from ringrift_core.storage import read_bounded, write_atomic
from ringrift_core.training.process_rank import Rank
from ringrift_core.training.run_files.train_state import STATE_BYTES_MAX


@contextmanager
def join_process_group(spec: TrainingSpec) -> Iterator[Rank]:
    """Join the process group if torchrun started this process; yields its rank, or a single rank without torchrun."""
    environment = copy_environment()
    if not dist.is_torchelastic_launched() or environment.get("WORLD_SIZE") == "1":
        yield Rank()
        return

    on_gpu = choose_device(spec.device).type == "cuda"
    if on_gpu:
        select_rank_gpu(dist.get_node_local_rank(), torch.cuda.device_count())
    local_rank = Rank(dist.get_node_local_rank(), int(environment["LOCAL_WORLD_SIZE"]))
    spans_machines = spec.group is not None and local_rank.world_size < int(environment["WORLD_SIZE"])

    try:
        # gloo is needed even with GPUs, because `CollectiveStopVote` reduces CPU tensors.
        dist.init_process_group("cpu:gloo,cuda:nccl" if on_gpu else "gloo")
        _keep_group_until_exit()
        rank = Rank(dist.get_rank(), dist.get_world_size(), local_rank if spans_machines else None)
        if spec.batch % rank.world_size and spec.group is None:
            raise InvalidArgumentError(f"a batch of {spec.batch} cannot be divided among {rank.world_size} processes")
        yield rank
    except RuntimeError as error:
        if spans_machines and is_connection_error(error):
            detail = re.sub(r"^\[.*?\] |(\. |\n).*", "", str(error), flags=re.DOTALL)  # first sentence, no source path
            raise TrainingError(f"{PEER_LOST}: {detail}") from error
        raise
    finally:
        # With a lost machine or a failed collective, NCCL would block here and hold back the error.
        may_block = (spans_machines or on_gpu) and sys.exception() is not None
        if dist.is_initialized() and not may_block:
            dist.destroy_process_group()


def _keep_group_until_exit() -> None:
    """Prevent a deadlock at the end of a run.

    The group's last owner waits for gloo's threads, which may need the GIL to free a tensor. DDP's reducer would hold
    the GIL meanwhile; the group's own Python object releases it.
    """
    references = [dist.group.WORLD]
    atexit.register(references.clear)


def is_connection_error(error: RuntimeError) -> bool:
    """Whether an error comes from a collective; gloo has no exception type of its own."""
    return isinstance(error, dist.DistError) or any(word in str(error).lower() for word in ("gloo", "nccl"))


def broadcast_file(path: Path, rank: Rank) -> None:
    """Copy a file from the first machine to the others, or delete it on them if the first has none.

    All ranks must call this.
    """
    content = bytearray(read_bounded(path, STATE_BYTES_MAX) if rank.is_main and path.exists() else b"")
    size = int(broadcast_tensor(torch.tensor(len(content))))
    if not 0 <= size <= STATE_BYTES_MAX:
        raise TrainingError(f"the first rank announced an invalid size for {path.name}: {size} bytes")
    if size:
        content = content or bytearray(size)
        broadcast_tensor(torch.frombuffer(content, dtype=torch.uint8))

    if rank.local_rank.is_main and not rank.is_main:
        path.unlink(missing_ok=True)
        if size:
            write_atomic(path, bytes(content))
    dist.barrier()


def select_rank_gpu(local_rank: int, devices: int) -> None:
    """Make the GPU with this local rank the default of the process.

    Raises PreconditionError if there are too few GPUs.
    """
    if local_rank >= devices:
        raise PreconditionError(
            f"process {local_rank + 1} of this machine has no GPU of its own: PyTorch sees {devices}; start one "
            "process per GPU (slices of a GPU cannot train together), or use --device cpu"
        )
    torch.cuda.set_device(local_rank)


def rank_device(spec: TrainingSpec) -> torch.device:
    """The device of this process: under torchrun each local rank has its own CUDA device."""
    device = choose_device(spec.device)
    if device.type == "cuda" and dist.is_initialized():
        return torch.device("cuda", dist.get_node_local_rank())
    return device


def broadcast_tensor(value: torch.Tensor) -> torch.Tensor:
    """Replace a tensor on the CPU by that of the first rank; all ranks must call this."""
    if dist.is_initialized():
        dist.broadcast(value, 0)
    return value


class CollectiveStopVote:
    """Notifies all ranks at the same step that one of them was requested to stop.

    The result arrives one step later. So no rank waits in the middle of a step, and no GPU waits at all.
    """

    def __init__(self, rank: Rank) -> None:
        self._alone = rank.world_size == 1
        self._vote: tuple[dist.Work, torch.Tensor] | None = None  # the vote begun after the previous step

    def __call__(self, stop: bool) -> bool:  # noqa: FBT001 - this rank's own vote
        """Cast this rank's vote after a step, and return whether any rank voted to stop after the previous one.

        A rank that runs alone gets its own vote back at once.
        """
        if self._alone:
            return stop
        stopping = self.wait_for_result()
        if not stopping:
            flag = torch.tensor([int(stop)])
            self._vote = dist.all_reduce(flag, dist.ReduceOp.MAX, async_op=True), flag
        return stopping

    def wait_for_result(self) -> bool:
        """Wait for the last vote, which other ranks may be waiting for too. Return its result."""
        if self._vote is None:
            return False
        work, flag = self._vote
        self._vote = None
        work.wait()
        return bool(flag.item())
