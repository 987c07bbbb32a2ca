"""What the rest of the program asks the driver about GPUs ("cards"): how many there are, which one, and to wait.

Only this module and gpu_net.py use torch.cuda for evaluation, and callers look its functions up in the module. A test
on a machine without a GPU can therefore replace them, together with `card_net.GpuNet`.
"""

import torch


def gpu_count() -> int:
    """Number of GPUs that PyTorch can use here; 0 with a driver that is too old for it."""
    return torch.cuda.device_count() if torch.cuda.is_available() else 0


def gpu_model(device: torch.device) -> str:
    """The model of a GPU, such as "NVIDIA H200"."""
    return str(torch.get_device_module(device).get_device_properties(device).name)


def gpu_uuid(device: torch.device) -> str:
    """The UUID of a GPU as the driver writes it (GPU-...).

    It comes from the device itself, so environment variables that select or renumber devices do not change it. A slice
    of a card may have the card's UUID.
    """
    return f"GPU-{torch.get_device_module(device).get_device_properties(device).uuid}"


def set_current_gpu(device: torch.device) -> None:
    """Make a GPU this thread's default, so that the process gets no CUDA context on the first GPU as well."""
    if torch.cuda.is_available():
        torch.cuda.set_device(device)


def synchronize(device: torch.device) -> None:
    """Wait until a GPU has finished everything that this process has asked of it."""
    torch.get_device_module(device).synchronize(device)


def release_memory() -> None:
    """Return GPU memory that PyTorch keeps in reserve, so that other processes can use it; nothing without a GPU."""
    torch.cuda.empty_cache()
