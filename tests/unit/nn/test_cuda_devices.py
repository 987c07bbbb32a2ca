"""The load of a GPU, which decides whether other jobs pause for a training run."""

from unittest.mock import Mock

import pynvml
import torch

from ringrift_core.nn.backends.cuda_devices import gpu_busy_percent


def test_only_a_gpu_has_a_load(monkeypatch):
    monkeypatch.setattr(torch.cuda, "utilization", lambda _device: 45)
    assert (gpu_busy_percent(torch.device("cuda")), gpu_busy_percent(torch.device("cpu"))) == (45, None)


def test_a_load_that_cannot_be_read_is_logged_once(monkeypatch, caplog):
    monkeypatch.setattr(torch.cuda, "utilization", Mock(side_effect=pynvml.NVMLError(pynvml.NVML_ERROR_NOT_SUPPORTED)))
    assert [gpu_busy_percent(torch.device("cuda")) for _ in range(3)] == [None] * 3
    assert caplog.text.count("cannot read the GPU's load") == 1
