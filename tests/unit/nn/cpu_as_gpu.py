"""Runs the real GpuNet on the CPU wherever a GPU is requested."""

from unittest.mock import Mock
from weakref import WeakSet

import torch

from ringrift_core.nn.backends import cuda_devices
from ringrift_core.nn.backends import gpu_net as card_net
from ringrift_core.nn.backends.gpu_net import GpuNet


class CpuAsGpu:
    """Records the nets and streams that a GPU would hold."""

    def __init__(self, monkeypatch, count=1):
        self.nets, self.streams, self.devices, self.nets_at_release = WeakSet(), set(), [], []
        enter_stream = torch.cpu.stream
        monkeypatch.setattr(torch.cpu, "Event", Mock())
        monkeypatch.setattr(torch.cpu, "stream", lambda stream: self.streams.add(stream) or enter_stream(stream))
        monkeypatch.setattr(card_net, "GpuNet", self._create_net)
        monkeypatch.setattr(cuda_devices, "gpu_count", lambda: count)
        monkeypatch.setattr(cuda_devices, "gpu_model", str)
        monkeypatch.setattr(cuda_devices, "gpu_uuid", str)
        monkeypatch.setattr(cuda_devices, "set_current_gpu", lambda _device: None)
        monkeypatch.setattr(cuda_devices, "release_memory", lambda: self.nets_at_release.append(len(self.nets)))

    def _create_net(self, net, device, dtype, *, compiled=False):
        gpu_net = GpuNet(net, torch.device("cpu"), dtype, compiled=compiled)
        self.nets.add(gpu_net.net)
        self.devices.append(device)
        return gpu_net
