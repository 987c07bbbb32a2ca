"""What the server imports, and the state from those imports that forks must not share."""

import ctypes
import gc
import os
import pkgutil
import secrets
import sys
import tempfile
import warnings
import weakref
from importlib import import_module
from pathlib import Path

from managers.jobs.fork_server.linux import LIBC
from ringrift_core.config.settings_catalog import all_settings
from ringrift_core.jobs.preloading import load_cached_kernels, refresh_libraries

PACKAGES = ("ringrift_core", "managers", "p2p")
RARELY_USED = ("__main__", "onnx")
# DistributedDataParallel imports the compiler
LAZY_IMPORTS = ("torch.distributed.run", "torch._dynamo", "typer.rich_utils")
MADV_COLLAPSE = 25


def import_project():
    """As under pytest, a warning is an error. Unlike `catch_warnings`, this keeps the filters that libraries add."""
    warnings.simplefilter("error")
    strict_filter = warnings.filters[0]
    for package in PACKAGES:
        for module in pkgutil.walk_packages(import_module(package).__path__, f"{package}."):
            if not any(part in module.name for part in RARELY_USED):
                import_module(module.name)
    warnings.filters.remove(strict_filter)


def use_huge_pages():
    """A fork copies the page tables, which is most of its cost. A kernel that refuses only leaves forks slower."""
    for line in Path("/proc/self/maps").read_text().splitlines():
        addresses, permissions, _offset, _device, inode, *_ = line.split()
        if permissions == "rw-p" and inode == "0":
            start, end = (int(address, 16) for address in addresses.split("-"))
            LIBC.madvise(ctypes.c_void_p(start), ctypes.c_size_t(end - start), MADV_COLLAPSE)


def skip_finalizers_at_exit():
    """Keep each fork from unregistering PyTorch's operators as it exits, which takes a tenth of a second."""
    for finalizer in list(weakref.finalize._registry):
        finalizer.atexit = False


def preload():
    gc.disable()
    import_project()
    for name in LAZY_IMPORTS:
        import_module(name)
    load_cached_kernels()
    all_settings()  # fills a cache that nearly every command needs
    skip_finalizers_at_exit()
    gc.freeze()
    gc.enable()
    use_huge_pages()
    # The hook of tests/quick_exit would count all frozen objects in each fork.
    sys.meta_path[:] = [finder for finder in sys.meta_path if type(finder).__module__ != "sitecustomize"]


def refresh_after_fork():
    """Draw again what imports have drawn at random, and read again what they have read from the environment."""
    from p2p.membership.addresses import clone_check, dial_back

    dial_back.OWN_NONCE_PREFIX = secrets.token_hex(len(dial_back.OWN_NONCE_PREFIX) // 2)
    clone_check.OWN_NONCE_PREFIX = dial_back.OWN_NONCE_PREFIX
    refresh_libraries()
    tempfile.tempdir = None
    sys.path[:0] = filter(None, os.environ.get("PYTHONPATH", "").split(os.pathsep))
    sys.stdout.reconfigure(line_buffering=os.isatty(1))
