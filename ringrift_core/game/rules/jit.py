"""How kernels are compiled: two decorators, and the uncompiled mode.

`@kernel` marks a scalar function that other kernels call; `@entry` one that Python calls, which is cached on
disk with all it calls (jit_cache.py). Kernels live in the rules and in folders named `kernels`, which import only
the rules and other kernels. With NUMBA_DISABLE_JIT=1 the same source runs as plain Python; `as_kernel_arg` then hands
out memoryviews, whose items are exact Python ints (a value that would not fit the array raises instead of wrapping).
"""

from collections.abc import Callable, MutableSequence, Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast

import numba
import numpy.typing as npt
from numba import config as numba_config
from numba import types
from numba.np.ufunc import parallel as numba_parallel

from ringrift_core.game.rules.jit_cache import KernelDiskCache, can_cache, open_disk_cache

# numba takes Python's start method "forkserver" for "fork", and would guard the start of its threads with a named
# semaphore. That needs a process to track it, and stays in /dev/shm when a job's process group is killed. numba has a
# second lock for threads.
numba_parallel._backend_init_process_lock = nullcontext()  # noqa: SLF001

# what kernels see: arrays when compiled, memoryviews of them when not
Table = Sequence[int]
Words = MutableSequence[int]
Rows = Sequence[MutableSequence[int]]


# The numba type of each word that the signature of an entry may use. Kernel folders add their named tuples.
ARGUMENTS = {
    "g": types.Array(types.int32, 1, "C", readonly=True),  # a geometry
    "s": types.Array(types.int16, 1, "C"),  # a state, or scratch
    "ids": types.Array(types.uint16, 1, "C"),
    "longs": types.Array(types.int64, 1, "C"),
    "int": types.int64,
    "states": types.Array(types.int16, 2, "C"),  # or scratch rows
    "lists": types.Array(types.uint16, 2, "C"),
    "bytes": types.Array(types.int8, 2, "C"),
    "flags": types.Array(types.int8, 1, "C"),
    "ints": types.Array(types.int32, 1, "C"),
    "floats": types.Array(types.float32, 1, "C"),
    "float": types.float64,
    "ints_rows": types.Array(types.int32, 2, "C"),
    "longs_rows": types.Array(types.int64, 2, "C"),
    "floats_rows": types.Array(types.float32, 2, "C"),
    "states_of": types.Array(types.int16, 3, "C"),  # [games, nodes, words]
    "longs_blocks": types.Array(types.int64, 3, "C"),
    "floats_blocks": types.Array(types.float32, 3, "C"),
}
COMPILED = not numba_config.DISABLE_JIT
LINKED_VERSIONS = frozenset({"0.68"})
"""Versions of numba for which numba_linking.py compiles, in less than half the time; others compile the usual way."""


@dataclass(frozen=True, slots=True)
class KernelEntry:
    """What `ringrift warmup` needs to know of a function that Python calls."""

    compiled: Any
    arguments: tuple[Any, ...]  # numba types
    folder: Path  # the folder of the source file that defines the entry
    cache: KernelDiskCache | None  # where its compiled code is cached


ENTRIES: dict[str, KernelEntry] = {}  # by name


def register_named_tuple(name: str, record: Any, /, **field_types: Any) -> None:  # noqa: ANN401 - numba has no types
    """Let entries take a NamedTuple class as `name`. Each field's type is a key of ARGUMENTS or a numba type."""
    kinds = [field_types[field] for field in record._fields]
    numba_types = tuple(ARGUMENTS[kind] if isinstance(kind, str) else kind for kind in kinds)
    ARGUMENTS[name] = types.NamedTuple(numba_types, record)


def is_kernel_linking_enabled() -> bool:
    """Whether kernels are compiled as parts of entries only."""
    return COMPILED and ".".join(numba.__version__.split(".")[:2]) in LINKED_VERSIONS


def kernel[F: Callable[..., Any]](function: F) -> F:
    """Compile a scalar function that only kernels call (not cached by itself)."""
    if is_kernel_linking_enabled():
        from ringrift_core.game.rules.numba_linking import KernelDispatcher  # noqa: PLC0415 - fails with other versions

        return cast("F", KernelDispatcher(function))
    return cast("F", numba.njit(nogil=True, error_model="numpy")(function))


def entry[F: Callable[..., Any]](signature: str, *, parallel: bool = False) -> Callable[[F], F]:
    """Compile a function that Python calls, cached on disk and listed for `ringrift warmup`.

    `signature` names the type of each argument (ARGUMENTS), so that it can be compiled ahead of the first call.
    Raises ValueError if another entry has the same name, because one of them would never be warmed up.
    """

    def wrap(function: F) -> F:
        name = function.__name__
        folder = Path(function.__code__.co_filename).parent
        if name in ENTRIES:
            raise ValueError(f"there is an entry {name} already, in {ENTRIES[name].folder}; choose another name")
        compiled = create_entry_dispatcher(function, parallel=parallel)
        cache = open_disk_cache(function, folder) if COMPILED and can_cache(folder) else None
        if cache is not None:
            compiled._cache = cache  # noqa: SLF001 - enable_caching() would fail the job when the disk is full
            cache.loads_directly = is_kernel_linking_enabled()
        argument_types = tuple(ARGUMENTS[type_name] for type_name in signature.split())
        ENTRIES[name] = KernelEntry(compiled, argument_types, folder, cache)
        return cast("F", compiled)

    return wrap


def create_entry_dispatcher(function: Callable[..., Any], *, parallel: bool) -> Any:  # noqa: ANN401 - numba has no types
    """The numba dispatcher of an entry."""
    if is_kernel_linking_enabled():
        from ringrift_core.game.rules.numba_linking import compile_linked_entry  # noqa: PLC0415 - as above

        return compile_linked_entry(function, parallel=parallel)
    return numba.njit(nogil=True, error_model="numpy", parallel=parallel)(function)


def as_kernel_arg(array: npt.NDArray[Any]) -> Any:  # noqa: ANN401 - a different type in each mode
    """This array as a kernel argument: itself, or memoryviews (one per row) when uncompiled."""
    if COMPILED:
        return array
    if array.ndim == 1:
        return memoryview(array.data)
    return [as_kernel_arg(row) for row in array]
