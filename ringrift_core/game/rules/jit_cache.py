"""The disk cache for the compiled code of entries, and its fallback where nothing can be written.

The name of a cache folder is a digest of all that compiled code depends on: the source of the rules, of the folder
that defines the entry and of the kernel folders that it imports, the versions of numba and Python, and the CPU that
code is made for. An edited rule or another machine never runs old code, and copies of the same source share what was
compiled.

A folder that is complete is used, even if it is read-only. Where nothing can be written, a private folder for temporary
files takes its place. A disk failure costs a recompilation, never the job.
"""

import hashlib
import os
import platform
import re
import shutil
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from pathlib import Path
from pickle import UnpicklingError  # noqa: TID251 - numba reads its own files so; this is the error
from typing import Any

import llvmlite.binding
import numba
from numba import config as numba_config
from numba.core.caching import FunctionCache, UserProvidedCacheLocator
from numba.core.codegen import get_host_cpu_features
from numba.core.runtime import rtsys

from ringrift_core.config.environment import cache_dir, fallback_cache_dir

COMPLETE = "complete"  # the file that says that every entry is compiled
FREE_BYTES_MIN = 32 << 20  # free disk space needed to use a cache folder; all entries together take 5 MB
RULES = Path(__file__).parent
KERNEL_IMPORT = re.compile(r"^from ringrift_core\.([\w.]+\.kernels)\b", re.MULTILINE)
UNREADABLE = (OSError, EOFError, ValueError, LookupError, AttributeError, ImportError, UnpicklingError)


class KernelCacheLocator(UserProvidedCacheLocator):  # type: ignore[misc] # numba has no types
    """Locates an entry in our cache folder, whose name identifies the source, wherever that is installed."""

    @classmethod
    def get_suitable_cache_subpath(cls, py_file: str) -> str:
        """Return a subfolder name that does not depend on where the source is installed."""
        return Path(py_file).parent.name

    def ensure_cache_path(self) -> None:
        """Make the folder if possible; what cannot be written there is not cached."""
        with suppress(OSError):
            Path(self.get_cache_path()).mkdir(parents=True, exist_ok=True)


class KernelDiskCache(FunctionCache):  # type: ignore[misc]
    """The files of one entry. What cannot be read is compiled, what cannot be written is not cached."""

    error = ""  # why the entry is not cached
    loads_directly = False  # skip numba's registries, which only compiling needs and which take 0.5 s to import

    def load_overload(self, sig: Any, target_context: Any) -> Any:  # noqa: ANN401
        """Load the compiled code for these argument types. Return None if it is missing or unreadable."""
        try:
            if not self.loads_directly:
                return super().load_overload(sig, target_context)
            rtsys.initialize(target_context)  # compiled code calls this runtime
            return self._load_overload(sig, target_context)
        except UNREADABLE:  # such as a file that was cut off when the power failed
            self._replace_index()
            return None

    def save_overload(self, sig: Any, data: Any) -> None:  # noqa: ANN401
        """Save compiled code, if the disk allows it."""
        try:
            super().save_overload(sig, data)
        except UNREADABLE as error:
            self.error = str(error)

    def _replace_index(self) -> None:
        try:
            self.flush()
        except OSError as error:
            self.error = str(error)


LOCATOR = f"{KernelCacheLocator.__module__}.{KernelCacheLocator.__name__}"


def open_disk_cache(function: Callable[..., Any], folder: Path) -> KernelDiskCache:
    """Open the disk cache of an entry that is defined in the kernel folder `folder`."""
    previous_settings = numba_config.CACHE_DIR, numba_config.CACHE_LOCATOR_CLASSES
    numba_config.CACHE_DIR = str(cache_folder(folder))
    numba_config.CACHE_LOCATOR_CLASSES = LOCATOR
    try:
        return KernelDiskCache(function)
    finally:
        numba_config.CACHE_DIR, numba_config.CACHE_LOCATOR_CLASSES = previous_settings


def sources_digest(folder: Path) -> str:
    """SHA-256 (hex) over the names and contents of the Python files in `folder`, sorted by name."""
    digest = hashlib.sha256()
    for path in sorted(folder.glob("*.py")):
        digest.update(path.name.encode() + b"\0" + path.read_bytes() + b"\0")
    return digest.hexdigest()


def list_source_folders(folder: Path) -> list[Path]:
    """The folders whose source the entries of a kernel folder may contain: the rules, itself and what it imports."""
    folders = [RULES, folder]
    for importer in folders:  # the list grows during the loop
        for path in sorted(importer.glob("*.py")):
            for package in KERNEL_IMPORT.findall(path.read_text("utf-8")):
                imported = RULES.parents[1].joinpath(*package.split("."))
                if imported not in folders:
                    folders.append(imported)
    return folders


def target_cpu_signature() -> tuple[str, str, str]:
    """Return the target triple, CPU name and CPU features, as overridden by NUMBA_CPU_NAME and NUMBA_CPU_FEATURES."""
    name = numba_config.CPU_NAME
    features = numba_config.CPU_FEATURES
    return (
        llvmlite.binding.get_process_triple(),
        llvmlite.binding.get_host_cpu_name() if name is None else name,
        get_host_cpu_features() if features is None else features,
    )


def relative_cache_path(folder: Path) -> Path:
    """Return the cache folder of a kernel folder, relative to the user's cache directory."""
    parts = (
        *map(sources_digest, list_source_folders(folder)),
        numba.__version__,
        platform.python_version(),
        *target_cpu_signature(),
        str(numba_config.BOUNDSCHECK),
    )
    key = hashlib.sha256("\n".join(parts).encode()).hexdigest()[:16]
    package = folder.parent.name if folder.name == "kernels" else folder.name
    return Path("kernels", package, key)


@cache
def cache_folder(folder: Path) -> Path:
    """Return the folder for the compiled code of a kernel folder. `can_cache` says whether it is usable."""
    name = relative_cache_path(folder)
    default_path = cache_dir() / name
    if is_usable_cache(default_path):
        return default_path
    fallback = fallback_cache_dir()
    return fallback / name if fallback is not None and is_usable_cache(fallback / name) else default_path


@cache
def can_cache(folder: Path) -> bool:
    """Whether the compiled code of a kernel folder exists or can be cached."""
    return is_usable_cache(cache_folder(folder))


def is_usable_cache(path: Path) -> bool:
    """Whether a cache folder is complete, or can be made and written to."""
    try:
        if (path / COMPLETE).exists():
            return os.access(path, os.R_OK | os.X_OK)
        path.mkdir(parents=True, exist_ok=True)
        return os.access(path, os.W_OK | os.X_OK) and shutil.disk_usage(path).free >= FREE_BYTES_MIN
    except OSError:
        return False
