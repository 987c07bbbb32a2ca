"""`python -m tests.e2e.programs.fake_gpu_job SPEC_FILE`: a job on a machine with two GPUs that do not exist.

A tensor on such a card holds its content on the CPU and carries the card as its device: what is computed with it lies
on the card again, and a tensor of the CPU in between is an error, as with CUDA. So where a net says that it has
computed follows from its computation, through the same code that asks a real device for its UUID. As the CUDA runtime
does, a process sees the cards that CUDA_VISIBLE_DEVICES names when it starts, all where it is not set. Not shown here:
streams, pinned memory, and anything about speed. RINGRIFT_PLANTED=cpu-torch: PyTorch was built without these cards.
RINGRIFT_PLANTED=fallback: every job logs a fallback when it chooses its device.
"""

import logging
import os
import sys
from types import SimpleNamespace
from typing import Any

import torch
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves, tree_map_only
from torch.utils.backend_registration import _setup_privateuseone_for_python_backend

from ringrift_core.fallback_reports import ComputeFallback
from ringrift_core.jobs.__main__ import main
from ringrift_core.jobs.ddp import process_group
from ringrift_core.nn.autotune import inference_settings
from tests.e2e.programs.paced_job import pace_selfplay
from tests.fake_gpu.thread_placement import search_on_cores

UUIDS = ("aaaaaaaa-0000-0000-0000-000000000000", "bbbbbbbb-0000-0000-0000-000000000000")
TYPE = "card"
REST_S = 0.3  # after a tick of selfplay, whose first batch already shows where it computes


class FakeGpuTensor(torch.Tensor):
    """A tensor on the first card that this process sees."""

    __torch_function__ = torch._C._disabled_torch_function_impl  # type: ignore[assignment]
    content: torch.Tensor

    @staticmethod
    def __new__(cls, content: torch.Tensor) -> "FakeGpuTensor":
        """A tensor of the same form."""
        made: FakeGpuTensor = torch.Tensor._make_wrapper_subclass(
            cls,
            content.size(),
            strides=content.stride(),
            storage_offset=content.storage_offset(),
            dtype=content.dtype,
            device=torch.device(TYPE, 0),
            requires_grad=content.requires_grad,
        )
        made.content = content
        return made

    @classmethod
    def __torch_dispatch__(cls, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:  # type: ignore[override]
        return compute(func, args, kwargs or {})

    def tolist(self) -> Any:
        """Its numbers: a function that tensors of other classes do not have."""
        return self.content.tolist()


class FakeGpuMode(TorchDispatchMode):
    """Sends what is made on a card or copied there to `compute`, too."""

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        return compute(func, args, kwargs or {})


def compute(func: Any, args: Any, kwargs: Any) -> Any:
    """One operation: on the card where its tensors lie, or where it is to put its result."""
    tensors = [it for it in tree_leaves((args, kwargs)) if isinstance(it, torch.Tensor)]
    cards = {id(it.content): it for it in tensors if isinstance(it, FakeGpuTensor)}
    on_card = bool(cards)
    if kwargs.get("device") is not None:
        on_card = torch.device(kwargs["device"]).type == TYPE
        kwargs = {**kwargs, "device": torch.device("cpu")}
    elif cards and "copy" not in str(func) and any(it.ndim and not isinstance(it, FakeGpuTensor) for it in tensors):
        raise RuntimeError(f"{func}: expected all tensors to be on the same device")
    found = func(*tree_map_only(FakeGpuTensor, content_of, args), **tree_map_only(FakeGpuTensor, content_of, kwargs))
    if not on_card:
        return found
    return tree_map_only(torch.Tensor, lambda it: cards[id(it)] if id(it) in cards else FakeGpuTensor(it), found)


def content_of(tensor: FakeGpuTensor) -> torch.Tensor:
    """What lies on the CPU."""
    return tensor.content


def choose_device(name: str) -> torch.device:
    """The first card, unless the CPU is requested."""
    if os.environ.get("RINGRIFT_PLANTED") == "fallback":
        logging.getLogger(inference_settings.__name__).warning("no compiler", extra=ComputeFallback.COMPILE.log_extra)
    return torch.device("cpu") if name == "cpu" else torch.device(TYPE, 0)


def install_fake_gpus() -> None:
    """Give this process the cards that it may see."""
    asked = os.environ.get("CUDA_VISIBLE_DEVICES")
    names = [f"GPU-{it}" for it in UUIDS] if asked is None else asked.split(",")
    seen = [it for name in names for it in UUIDS if name and f"GPU-{it}".startswith(name)]
    if not seen or os.environ.get("RINGRIFT_PLANTED") == "cpu-torch":
        return
    module = SimpleNamespace(
        get_device_properties=lambda device: SimpleNamespace(uuid=seen[device.index], name="card"),
        synchronize=lambda _device: None,
        is_available=lambda: True,
        is_initialized=lambda: True,
        device_count=lambda: len(seen),
        current_device=lambda: 0,
        _is_in_bad_fork=lambda: False,
        manual_seed_all=lambda _seed: None,
        **{name: getattr(torch.cpu, name) for name in ("Stream", "current_stream", "stream")},
        Event=lambda *, blocking: torch.cpu.Event(),  # noqa: PLW0108 - which takes no arguments
    )
    _setup_privateuseone_for_python_backend(TYPE, module)
    torch.__future__.set_overwrite_module_params_on_conversion(True)  # a net on a card has tensors of another class
    setattr(torch, "inference_mode", torch.no_grad)  # noqa: B010 - which tensors of such a class do not know
    setattr(inference_settings, "CUDA_BATCHES", (16,))  # noqa: B010 - it is no faster than a CPU
    inference_settings.choose_device = process_group.choose_device = choose_device
    search_on_cores()
    FakeGpuMode().__enter__()


if __name__ == "__main__":
    install_fake_gpus()
    pace_selfplay(REST_S)
    sys.exit(main())
