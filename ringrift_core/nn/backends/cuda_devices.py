"""The program's calls to the CUDA driver: counts, identifies, selects and synchronises GPUs.

Only this module and gpu_net.py use torch.cuda for evaluation, and callers look its functions up in the module. A test
on a machine without a GPU can therefore replace them, together with `gpu_net.GpuNet`.
"""

import logging

import torch

logger = logging.getLogger(__name__)


def gpu_count() -> int:
    """Number of GPUs that PyTorch can use here; 0 with a driver that is too old for it."""
    return torch.cuda.device_count() if torch.cuda.is_available() else 0


def gpu_model(device: torch.device) -> str:
    """The model of a GPU, such as "NVIDIA H200"."""
    return str(torch.get_device_module(device).get_device_properties(device).name)


def gpu_uuid(device: torch.device) -> str:
    """The UUID of a GPU as the driver writes it (GPU-...).

    It comes from the device itself, so environment variables that select or renumber devices do not change it. A slice
    of a GPU may have the UUID of the whole GPU.
    """
    return f"GPU-{torch.get_device_module(device).get_device_properties(device).uuid}"


def set_current_gpu(device: torch.device) -> None:
    """Make a GPU this thread's default, so that the process gets no CUDA context on the first GPU as well."""
    if torch.cuda.is_available():
        torch.cuda.set_device(device)


def synchronize(device: torch.device) -> None:
    """Wait until a GPU has finished all work that this process has queued."""
    torch.get_device_module(device).synchronize(device)


def release_memory() -> None:
    """Release the GPU memory that PyTorch keeps in reserve, for other processes. Does nothing without a GPU."""
    torch.cuda.empty_cache()
