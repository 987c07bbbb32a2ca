"""CompiledTrunk: the trunk of a net with its operations fused by torch.compile.

The heads stay as they are. They read lists of decisions, and the compiler would recompile for empty or single-entry
lists; in the trunk's input only the number of positions varies.
"""

import logging
import shutil
import sysconfig
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from subprocess import SubprocessError
from typing import Any

import torch
from torch import Tensor

from ringrift_core.config.environment import cache_dir
from ringrift_core.errors import StorageError
from ringrift_core.fallback_reports import ComputeFallback
from ringrift_core.nn.net import Net, TrunkFn
from ringrift_core.storage import make_writable_folder

COMPILED_BATCH_MIN = 32  # smaller batches run uncompiled: a single position would trigger a recompilation
BACKEND: dict[str, Any] = {
    "backend": "inductor",
    "options": {"compile_threads": 1},  # otherwise it starts up to 32 processes, each with its own PyTorch
}
COMPILE_ERRORS = (RuntimeError, OSError, ImportError, SubprocessError)  # no C compiler or Triton, old GPU, full disk
REMEDY = "compiling needs Triton, a C compiler and Python's headers (Debian, Ubuntu: apt install gcc python3.14-dev)"

logger = logging.getLogger(__name__)


class CompiledTrunk:
    """Computes what `Net.trunk` does. The first large batch takes up to minutes, or seconds with a filled cache."""

    def __init__(self, net: Net) -> None:
        self._eager: TrunkFn = net.trunk
        self._fused: TrunkFn | None = self._compile  # None once compiling has failed

    @property
    def failed(self) -> bool:
        """Whether compiling has failed."""
        return self._fused is None

    def __call__(self, fields: Tensor, vector: Tensor) -> tuple[Tensor, Tensor]:
        """Run the trunk. If compiling fails, it runs uncompiled from then on."""
        if self._fused is None or len(fields) < COMPILED_BATCH_MIN:
            return self._eager(fields, vector)
        try:
            return self._fused(copy_as_batch(fields), copy_as_batch(vector))
        except torch.OutOfMemoryError:
            raise
        except COMPILE_ERRORS as error:
            logger.warning(
                "torch.compile failed, so the net runs uncompiled: %s; %s",
                summarize_compile_error(error).rstrip("."),
                REMEDY,
                extra=ComputeFallback.COMPILE.log_extra,
            )
            self._fused = None
        return self._eager(fields, vector)

    def _compile(self, fields: Tensor, vector: Tensor) -> tuple[Tensor, Tensor]:
        """Compile the trunk by computing a first batch."""
        fused = torch.compile(self._eager, dynamic=False, **BACKEND)
        with use_compiler_cache():
            outputs = fused(fields, vector)
        self._fused = fused
        return outputs


def copy_as_batch(tensor: Tensor) -> Tensor:
    """Return a copy whose length may vary between calls. The compiler would start again for each kind of view."""
    batch = tensor.clone()
    torch._dynamo.maybe_mark_dynamic(batch, 0)  # noqa: SLF001 - it has no other name
    return batch


def use_compiler_cache() -> AbstractContextManager[None]:
    """Context in which the compiler keeps its results in our cache folder, if that can be written to."""
    from torch._inductor.runtime.cache_dir_utils import temporary_cache_dir  # noqa: PLC0415 - takes a second to import

    folder = cache_dir() / "compiler"
    try:
        make_writable_folder(folder)
    except StorageError:
        return nullcontext()
    return temporary_cache_dir(str(folder))


def describe_triton_tools() -> str:
    """Describe the installed tools that Triton needs. A cached failure is valid only while this stays the same."""
    compiler = shutil.which("gcc") or shutil.which("clang") or "no C compiler"
    has_headers = Path(sysconfig.get_path("include"), "Python.h").exists()
    return f"{compiler} {'with' if has_headers else 'without'} Python.h"


def summarize_compile_error(error: Exception) -> str:
    """Return the first line of the compiler's own error, without PyTorch's wrapper."""
    inner = getattr(error, "inner_exception", error)
    return (str(inner).strip() or type(inner).__name__).splitlines()[0]
