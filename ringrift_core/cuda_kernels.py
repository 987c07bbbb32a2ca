"""Lists the entries that run on GPUs, so that their PTX can be compiled ahead of time.

`python -m ringrift_core.cuda_kernels` prints the PTX files that a package brings along, as a JSON object by path.
"""

import json
import sys
from collections.abc import Callable
from pathlib import Path

from ringrift_core.config.version import ROOT
from ringrift_core.cuda.ptx_cache import PACKAGED, Entry, load_ptx, ptx_file_name
from ringrift_core.errors import CudaError
from ringrift_core.nn.kernels.encoding import observe_states
from ringrift_core.nn.kernels.policy_logits import read_net_outputs
from ringrift_core.selfplay.slots.kernels.gumbel_games import advance_gumbel_games
from ringrift_core.selfplay.slots.kernels.puct_games import advance_puct_games
from ringrift_core.training.kernels.batches import write_batches

CUDA_ENTRIES: tuple[Entry, ...] = (
    advance_puct_games,
    observe_states,
    read_net_outputs,
    write_batches,
    advance_gumbel_games,
)
DRIVER_FILES = (Path("/dev/nvidiactl"), Path("/usr/lib/wsl/lib/libcuda.so.1"))  # of Linux and of WSL


def compile_for_local_gpu(write: Callable[[str], None]) -> None:
    """Compile the missing PTX if this machine has an NVIDIA GPU. A failure is only written: selfplay can use cores."""
    if not any(path.exists() for path in DRIVER_FILES):
        return
    try:
        for entry in CUDA_ENTRIES:
            load_ptx(entry)
    except CudaError as error:
        write(f"kernels: {error}")
    else:
        write(f"kernels: {len(CUDA_ENTRIES)} ready for the GPU")


def build_packaged_files() -> dict[str, str]:
    """Return the PTX of all entries by its path in a package. Raises CudaError if one cannot be compiled."""
    folder = PACKAGED.resolve().relative_to(ROOT)
    return {(folder / ptx_file_name(entry)).as_posix(): load_ptx(entry).decode() for entry in CUDA_ENTRIES}


if __name__ == "__main__":
    try:
        json.dump(build_packaged_files(), sys.stdout)
    except CudaError as failure:
        sys.exit(str(failure))
