"""Finds the GPUs that the installed build of torch cannot use; `torch.cuda.is_available` is true for those too."""

import re

import torch

ARCHITECTURE = re.compile(r"(sm|compute)_(\d+)(\d)[a-z]?")


def probe_torch_gpu_support() -> dict[str, object]:
    """The fields of LibraryFacts about CUDA. Runs no kernel, so it also works while a GPU is full."""
    facts: dict[str, object] = {"cuda": torch.cuda.is_available(), "cuda_version": torch.version.cuda}
    if not facts["cuda"]:
        return facts
    try:
        architectures = torch.cuda.get_arch_list()
        gpus = [
            (torch.cuda.get_device_name(index), torch.cuda.get_device_capability(index))
            for index in range(torch.cuda.device_count() if architectures else 0)
        ]
    except RuntimeError, torch.cuda.DeferredCudaCallError:
        return facts | {"cuda": False}
    unsupported = (
        f"{name} (compute capability {major}.{minor})"
        for name, (major, minor) in gpus
        if not any(_supports_capability(architecture, major, minor) for architecture in architectures)
    )
    return facts | {"unsupported_gpus": tuple(dict.fromkeys(unsupported))}


def _supports_capability(architecture: str, major: int, minor: int) -> bool:
    """Whether code built for an architecture runs on a GPU of this compute capability.

    Machine code (sm) runs on later GPUs of its major version, and PTX (compute) on all later GPUs.
    """
    match = ARCHITECTURE.fullmatch(architecture)
    if match is None:  # not NVIDIA's
        return True
    target = int(match[2]), int(match[3])
    return target <= (major, minor) and (match[1] == "compute" or target[0] == major)
