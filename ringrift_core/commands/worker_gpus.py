"""Shares the GPUs of this machine among the workers of a command."""

import re

from ringrift_core.config.environment import visible_gpus

CUDA_DEVICE = re.compile(r"cuda:[0-9]+")  # one device, as PyTorch names it


def worker_gpus(device: str) -> tuple[str, ...]:
    """The GPUs that workers take in turn, each as CUDA_VISIBLE_DEVICES names it; none if they compute on cores.

    `device` is auto, cpu, cuda (all GPUs) or cuda:N (one of them). Loads torch, which counts the GPUs.
    """
    if device == "cpu":
        return ()
    from ringrift_core.nn import cards  # noqa: PLC0415 - torch takes seconds to import

    names = visible_gpu_names(visible_gpus(), cards.gpu_count())
    return (names[int(device.partition(":")[2])],) if CUDA_DEVICE.fullmatch(device) else names


def visible_gpu_names(visible: str | None, count: int) -> tuple[str, ...]:
    """The names for a child process of the `count` GPUs that this process sees; `visible` is its CUDA_VISIBLE_DEVICES.

    Without that variable the numbers of this process hold in the child too, since both count in the same order.
    """
    if visible is None:
        return tuple(map(str, range(count)))
    return tuple(name.strip() for name in visible.split(",")[:count])
