"""Lets a CPU build of PyTorch use simulated GPUs.

Of RingRift only `Net.to` and `Net.forward` are replaced, so the shipped code decides when a stream is created, a net is
copied or the cache is emptied. Weights stay on the host in fp32. A pass takes the memory and time of the cost model and
returns numbers that mean nothing.
"""

from collections.abc import Callable
from functools import partialmethod
from typing import Any
from weakref import WeakKeyDictionary

import torch
from torch import Tensor, nn

from ringrift_core.nn.architecture_presets import FINISH_ROUNDS
from ringrift_core.nn.net import Net, NetInputs, NetOutputs
from tests.fake_gpu.allocator import Block
from tests.fake_gpu.cost_model import BACKWARD, NETS, activation_bytes, batch_s
from tests.fake_gpu.driver import Driver
from tests.fake_gpu.fake_cuda import Context, FakeCuda

OPTIMISER_BYTES = 12  # for each weight: its gradient and two moments
PRECISIONS = {torch.float32: "fp32", torch.bfloat16: "bf16", torch.float16: "fp16"}
NOISE = torch.randn(1 << 21, generator=torch.Generator().manual_seed(1))
SHIFTS = 1 << 16  # into the noise

host_forward, host_to, host_tolist, host_empty = Net.forward, Tensor.to, Tensor.tolist, torch.empty
host_lerp = torch._foreach_lerp_
optimiser_blocks: WeakKeyDictionary[Net, Block] = WeakKeyDictionary()


class GpuTensor(Tensor):
    """A tensor on the host that names a GPU as its device."""

    __torch_function__ = torch._C._disabled_torch_function_impl  # type: ignore[assignment]
    context: Context

    @property
    def device(self) -> torch.device:  # type: ignore[override]
        return self.context.device


class GpuParameter(GpuTensor, nn.Parameter):
    """A weight that holds GPU memory; so does each copy of it."""

    gpu_dtype: torch.dtype
    block: Block

    def __deepcopy__(self, memo):
        return place(nn.Parameter(self.data.clone(), self.requires_grad), self.context, self.gpu_dtype)


def place(weight: Any, context: Context, dtype: torch.dtype) -> Any:
    """Move a parameter to a GPU, in place."""
    weight.block = context.allocate(weight.numel() * dtype.itemsize)
    weight.__class__, weight.context, weight.gpu_dtype = GpuParameter, context, dtype
    return weight


def move_net(net: Net, cuda: FakeCuda, *args: Any, **kwargs: Any) -> Net:
    """`Net.to`."""
    device, dtype, *_ = torch._C._nn._parse_to(*args, **kwargs)
    if device is not None and device.type == "cuda":
        for weight in net.parameters():
            place(weight, cuda.context(device), dtype or torch.float32)
        return net
    if isinstance(net.win.bias, GpuParameter) and device is None:
        return net  # another memory format
    for weight in net.parameters():
        weight.__class__ = nn.Parameter
        vars(weight).clear()
    return nn.Module.to(net, *args, **kwargs)  # type: ignore[no-any-return]


def move_tensor(tensor: Tensor, cuda: FakeCuda, *args: Any, **kwargs: Any) -> Tensor:
    """`Tensor.to`; the memory of a batch is part of that of its pass."""
    device = kwargs.get("device", args[0] if args else None)
    if not isinstance(device, str | torch.device) or torch.device(device).type != "cuda":
        return host_to(tensor, *args, **kwargs)
    cuda.context(device)
    return host_to(tensor, torch._C._nn._parse_to(*args, **kwargs)[1] or tensor.dtype)


def read_tensor(tensor: Tensor, cuda: FakeCuda) -> Any:
    """`Tensor.tolist`, with which training reads its losses: it waits for the GPU."""
    for context in cuda.contexts.values():
        context.driver.wait()
    return host_tolist(tensor)


def lerp_weights(averages: list[Tensor], weights: list[Tensor], share: float) -> None:
    """`torch._foreach_lerp_`, without spending the core's time on weights that never change here."""
    for average, weight in zip(averages, weights, strict=True):
        if weight.grad is not None or not isinstance(weight, GpuParameter):
            host_lerp([average], [weight], share)


def forward(net: Net, exact_max: int, inputs: NetInputs, *, auxiliary: bool = False, trunk: Any = None) -> NetOutputs:
    """`Net.forward`; a compiled trunk is as fast as the plain one."""
    weight = net.win.bias
    if not isinstance(weight, GpuParameter):
        return host_forward(net, inputs, auxiliary=auxiliary, trunk=trunk)
    context, cost = weight.context, NETS[net.key.board_type, net.arch.name]
    precision = PRECISIONS[torch.get_autocast_dtype("cuda") if torch.is_autocast_enabled("cuda") else weight.gpu_dtype]
    batch = net.key.board_type, net.arch.name, len(inputs.counts), precision
    training = torch.is_grad_enabled() and weight.requires_grad
    if training and net not in optimiser_blocks:
        optimiser_blocks[net] = context.allocate(OPTIMISER_BYTES * cost.weights)
    activations = [context.allocate(activation_bytes(*batch, training=training))]
    seconds = batch_s(context.driver.name, *batch)
    context.driver.launch(seconds)

    def backward(_gradient: Tensor) -> None:
        context.driver.launch(BACKWARD * seconds)
        activations.clear()

    exact = len(inputs.counts) <= exact_max and not auxiliary
    outputs: Any = host_forward(net, inputs) if exact else noise_outputs(net, inputs, auxiliary=auxiliary)
    if training:
        outputs.win.register_hook(backward)
    if not auxiliary:
        outputs.logits.__class__, outputs.logits.context = GpuTensor, context
    return outputs  # type: ignore[no-any-return]


def noise_outputs(net: Net, inputs: NetInputs, *, auxiliary: bool) -> NetOutputs:
    """Outputs that are the same in every precision. Only the bias of the win head gets a gradient."""
    positions, players = len(inputs.counts), net.key.players
    noise = NOISE[int(inputs.ids.sum()) % SHIFTS :]
    return NetOutputs(
        logits=1.5 * noise[: len(inputs.ids)],
        win=0.6 * noise[: positions * players].view(positions, players) + net.win.bias,
        score=torch.zeros(positions, players, 2) if auxiliary else None,
        ownership=torch.zeros(positions, players + 1, net.grid.cells) if auxiliary else None,
        finish=torch.zeros(positions, players, len(FINISH_ROUNDS)) if auxiliary else None,
    )


def install(drivers: list[Driver], patch: Callable[[Any, str, Any], None] = setattr, exact_max: int = 0) -> None:
    """Give PyTorch these GPUs. Batches of up to `exact_max` positions are really evaluated, in fp32."""
    cuda = FakeCuda(drivers)
    for name in vars(FakeCuda).keys() & set(torch.cuda.__all__):
        patch(torch.cuda, name, getattr(cuda, name))
    patch(torch, "empty", lambda *args, **kwargs: host_empty(*args, **kwargs | {"pin_memory": False}))
    patch(torch, "_foreach_lerp_", lerp_weights)
    patch(Tensor, "to", partialmethod(move_tensor, cuda))
    patch(Tensor, "tolist", partialmethod(read_tensor, cuda))
    patch(Net, "to", partialmethod(move_net, cuda))
    patch(Net, "forward", partialmethod(forward, exact_max))
