"""What the server imports, and the state from those imports that forks must not share."""

import gc
import os
import pkgutil
import secrets
import sys
import tempfile
import warnings
from importlib import import_module

from ringrift_core.jobs.preloading import load_cached_kernels, refresh_libraries

PACKAGES = ("ringrift_core", "managers", "p2p")
RARELY_USED = ("__main__", "onnx")
LAZY_IMPORTS = ("torch.distributed.run", "torch._dynamo")  # DistributedDataParallel imports the compiler


def import_project():
    """As under pytest, a warning is an error. Unlike `catch_warnings`, this keeps the filters that libraries add."""
    warnings.simplefilter("error")
    strict_filter = warnings.filters[0]
    for package in PACKAGES:
        for module in pkgutil.walk_packages(import_module(package).__path__, f"{package}."):
            if not any(part in module.name for part in RARELY_USED):
                import_module(module.name)
    warnings.filters.remove(strict_filter)


def preload():
    gc.disable()
    import_project()
    for name in LAZY_IMPORTS:
        import_module(name)
    load_cached_kernels()
    gc.freeze()
    gc.enable()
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
