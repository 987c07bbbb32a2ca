"""The doctor names a GPU that the installed torch cannot use, and why."""

import pytest
import torch

from managers.runtime.condition import Severity
from p2p.doctor.__main__ import probe_torch
from p2p.doctor.facts import GpuFacts, LibraryFacts
from p2p.doctor.machine_checks import check_torch_can_use_gpus


def check(monkeypatch, version, architectures, capability):
    """Check a machine with an RTX 4090 and another GPU; without a capability, CUDA does not start."""
    monkeypatch.setattr(torch.version, "cuda", version)
    monkeypatch.setattr(torch.cuda, "is_available", lambda: capability is not None)
    monkeypatch.setattr(torch.cuda, "get_arch_list", architectures.split)
    monkeypatch.setattr(torch.cuda, "device_count", lambda: 2)
    monkeypatch.setattr(torch.cuda, "get_device_name", ("RTX 4090", "Other").__getitem__)
    monkeypatch.setattr(torch.cuda, "get_device_capability", ((8, 9), capability).__getitem__)
    learner = LibraryFacts(python=(3, 14, 0), ringrift="1", **probe_torch())
    return check_torch_can_use_gpus(GpuFacts(driver=True, devices=("RTX 4090", "Other")), learner)


@pytest.mark.parametrize(
    ("version", "architectures", "capability", "cause"),
    [
        ("13.0", "sm_75 sm_86 compute_120", (7, 0), "no code for Other (compute capability 7.0)"),
        ("12.6", "sm_86 sm_90a", (12, 0), "no code for Other (compute capability 12.0)"),
        ("13.0", "", None, "needs driver 580"),
        (None, "", None, "has no CUDA"),
    ],
)
def test_an_unusable_gpu_is_reported_with_the_cause(monkeypatch, version, architectures, capability, cause):
    result = check(monkeypatch, version, architectures, capability)
    assert result.severity is Severity.WARNING
    assert cause in result.message


@pytest.mark.parametrize("architectures", ["sm_86 sm_120", "compute_80"])
def test_code_for_an_earlier_gpu_may_be_enough(monkeypatch, architectures):
    assert check(monkeypatch, "13.0", architectures, (12, 1)).severity is Severity.INFO
