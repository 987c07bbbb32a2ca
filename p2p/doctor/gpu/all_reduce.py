"""`python -m p2p.doctor.gpu.all_reduce SPEC_FILE`: checks that the GPUs that this process sees can train together.

It starts one rank on each GPU as a training job does, and the ranks sum a tensor. It exits with 0 if all get the right
sum. The caller sets the time limit, because a broken link between GPUs often hangs.
"""

import sys
from pathlib import Path

from p2p.doctor.gpu.results import AllReduceSpec
from ringrift_core.errors import TrainingError
from ringrift_core.jobs.runtime.lifecycle import ERROR_EXIT_CODE, JobControl
from ringrift_core.jobs.torchrun import ERROR_PREFIX, is_torchrun_worker, run_local_ranks
from ringrift_core.system.parent_process import exit_with_parent

MODULE = "p2p.doctor.gpu.all_reduce"
ELEMENTS = 1 << 22  # 16 MB, like a bucket of gradients; NCCL sends small tensors by another protocol


def main() -> int:
    """Start the ranks, or act as one of them. Return the exit code."""
    exit_with_parent(lambda: sys.exit(1))
    path = Path(sys.argv[1])
    spec = AllReduceSpec.model_validate_json(path.read_bytes())
    try:
        if not is_torchrun_worker():
            return run_local_ranks(path, spec.ranks, JobControl(), module=MODULE)
        sum_across_ranks(spec)
    except (RuntimeError, TrainingError) as error:
        message = " ".join(str(error).split())
        sys.stderr.write(f"{ERROR_PREFIX}{message}\n")
        return ERROR_EXIT_CODE
    return 0


def sum_across_ranks(spec: AllReduceSpec) -> None:
    """Do this rank's part of the all-reduce. Raises TrainingError if the sum is wrong."""
    import torch  # noqa: PLC0415 - takes seconds to import, and only the ranks need it
    import torch.distributed as dist  # noqa: PLC0415

    if spec.device == "cuda":
        torch.cuda.set_device(dist.get_node_local_rank())
    dist.init_process_group("nccl" if spec.device == "cuda" else "gloo")

    values = torch.full((ELEMENTS,), dist.get_rank() + 1.0, device=spec.device)
    dist.all_reduce(values)
    expected_sum = sum(range(1, spec.ranks + 1))
    wrong_count = int((values != expected_sum).sum())
    if wrong_count:
        raise TrainingError(f"{wrong_count:,} of {ELEMENTS:,} sums are wrong")
    dist.destroy_process_group()


if __name__ == "__main__":
    sys.exit(main())
