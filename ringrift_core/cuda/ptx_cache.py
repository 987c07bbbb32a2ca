"""Finds the PTX of an entry, and compiles it if this machine has none.

PTX depends on the source alone, not on the machine or the GPU. So a package can bring it along in PACKAGED, as the one
for rented machines does.
"""

import fcntl
import hashlib
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

from ringrift_core.config.environment import cache_dir, copy_environment, without_secrets
from ringrift_core.errors import CudaError, StorageError
from ringrift_core.game.rules import jit, jit_cache
from ringrift_core.storage import make_folder, write_atomic

PACKAGED = Path(__file__).parent / "ptx"
COMPILER = Path(__file__).with_name("compiler.py")
# numba leaves its code unoptimised and free of this CPU's instructions; compiler.py optimises it for a GPU.
COMPILER_SETTINGS = {
    "NUMBA_OPT": "0",
    "NUMBA_LOOP_VECTORIZE": "0",
    "NUMBA_SLP_VECTORIZE": "0",
    "NUMBA_CPU_NAME": "generic",
    "NUMBA_CPU_FEATURES": "",
    "NUMBA_BOUNDSCHECK": "0",
    "NUMBA_DISABLE_JIT": "0",
}
COMPILE_TIMEOUT_S = 600.0

Entry = Callable[..., object]


def ptx_file_name(entry: Entry) -> str:
    """The name of an entry's PTX file, with a digest of all source that it depends on."""
    digest = hashlib.sha256(COMPILER.read_bytes())
    for folder in jit_cache.list_source_folders(jit.ENTRIES[entry.__name__].folder):
        digest.update(jit_cache.sources_digest(folder).encode())
    return f"{entry.__name__}-{digest.hexdigest()[:16]}.ptx"


def load_ptx(entry: Entry) -> bytes:
    """Return the PTX of an entry. Compiling it takes up to a minute; raises CudaError if that fails."""
    cached = cache_dir() / "ptx" / ptx_file_name(entry)
    for path in (PACKAGED / cached.name, cached):
        with suppress(OSError):
            return path.read_bytes()

    with ExitStack() as stack:
        # One process compiles, and the others wait for its file. Without a lock or a cache, each one compiles.
        with suppress(OSError, StorageError):
            make_folder(cached.parent)
            fcntl.flock(stack.enter_context((cached.parent / f"{entry.__name__}.lock").open("a")), fcntl.LOCK_EX)
            return cached.read_bytes()
        ptx = run_compiler(entry)
        with suppress(StorageError):  # a full disk costs a recompilation, not the job
            write_atomic(cached, ptx)
    return ptx


def run_compiler(entry: Entry) -> bytes:
    """Compile an entry in a process of its own, because numba reads its settings only once."""
    command = [sys.executable, "-P", "-m", f"{__package__}.{COMPILER.stem}", entry.__module__, entry.__name__]
    environment = without_secrets(copy_environment()) | COMPILER_SETTINGS
    failure = f"cannot compile the CUDA kernel {entry.__name__}"
    try:
        result = subprocess.run(command, env=environment, capture_output=True, check=False, timeout=COMPILE_TIMEOUT_S)  # noqa: S603, TID251
    except (OSError, subprocess.TimeoutExpired) as error:
        raise CudaError(f"{failure}: {error}") from error
    if result.returncode:
        last_lines = result.stderr.decode(errors="replace").splitlines()[-3:]
        raise CudaError(f"{failure} (exit code {result.returncode}): {' '.join(last_lines)}")
    return result.stdout
