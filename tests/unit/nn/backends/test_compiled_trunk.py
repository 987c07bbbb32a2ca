"""Compiled trunks: the same results, one compilation for all batch sizes, and a way on without a compiler."""

import shutil
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest
import torch
from torch._dynamo.utils import counters

from ringrift_core.nn.backends import compiled_trunk
from ringrift_core.nn.backends.compiled_trunk import COMPILED_BATCH_MIN, REMEDY, CompiledTrunk
from ringrift_core.nn.net import Net
from tests.unit.nn.positions import encoded, random_net, random_positions

SIZES = (64, 63, 200, COMPILED_BATCH_MIN, COMPILED_BATCH_MIN - 1, 3, 1, 150)


@pytest.fixture(autouse=True)
def own_compiler(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A compiler that knows nothing, and a cache folder of its own."""
    monkeypatch.setattr(compiled_trunk, "cache_dir", lambda: tmp_path)
    torch.compiler.reset()
    counters.clear()


def frozen(key: str) -> Net:
    """A net with a single block, which pools."""
    net = random_net(key)
    net.blocks = net.blocks[1:2]
    return net.freeze().to(memory_format=torch.channels_last)


def said(caplog: pytest.LogCaptureFixture) -> list[str]:
    """What we have logged ourselves."""
    return [it.getMessage() for it in caplog.records if it.name == compiled_trunk.__name__]


def assert_same(net: Net, trunk: CompiledTrunk, tolerance: float) -> None:
    inputs = encoded(random_positions(str(net.key), 20, 15))
    for size in SIZES:
        rows = torch.randint(len(inputs.cells), (size,))
        with torch.inference_mode():
            x = inputs.cells[rows], net.stem.encode_globals(inputs.globals[rows])
            for found, expected in zip(trunk(*x), net.trunk(*x), strict=True):
                torch.testing.assert_close(found, expected, atol=tolerance, rtol=tolerance)


@pytest.mark.parametrize("key", ["hex8_2p", "square8_3p"])
def test_it_is_compiled_once_for_all_batch_sizes(monkeypatch, key):
    monkeypatch.setattr(compiled_trunk, "BACKEND", {"backend": "aot_eager"})
    net = frozen(key)
    assert_same(net, CompiledTrunk(net), 1e-5)
    assert counters["stats"]["unique_graphs"] == 1
    assert not counters["graph_break"]


@pytest.mark.filterwarnings("ignore::DeprecationWarning")  # the compiler itself uses what torch has deprecated
@pytest.mark.skipif(shutil.which("g++") is None, reason="this machine has no C++ compiler")
def test_the_real_compiler_agrees_and_keeps_its_results_in_our_cache_folder(tmp_path, caplog, monkeypatch):
    # or it tries each instruction set in a process that imports PyTorch
    monkeypatch.setattr("torch._inductor.config.cpp.vec_isa_ok", True)
    net = frozen("hex8_2p")
    assert_same(net, CompiledTrunk(net), 1e-5)
    assert said(caplog) == []
    assert list((tmp_path / "compiler" / "fxgraph").iterdir())


def test_where_nothing_can_be_compiled_it_says_so_once_and_goes_on(monkeypatch, caplog):
    def missing(_graph: object, _inputs: object) -> None:
        raise RuntimeError("Failed to find C compiler.\nSet CC.")

    monkeypatch.setattr(compiled_trunk, "BACKEND", {"backend": missing})
    net = frozen("hex8_2p")
    assert_same(net, CompiledTrunk(net), 0.0)
    assert said(caplog) == [f"torch.compile failed, so the net runs uncompiled: Failed to find C compiler; {REMEDY}"]
    assert [record.fallback for record in caplog.records if record.name == compiled_trunk.__name__] == ["Uncompiled"]


def test_too_little_memory_is_no_fault_of_the_compiler(monkeypatch, caplog):
    def full(*_inputs: torch.Tensor) -> None:
        raise torch.OutOfMemoryError("CUDA out of memory")

    monkeypatch.setattr(torch, "compile", lambda _trunk, **_how: full)
    with pytest.raises(torch.OutOfMemoryError):
        CompiledTrunk(frozen("hex8_2p"))(*torch.zeros(2, COMPILED_BATCH_MIN))
    assert said(caplog) == []


@pytest.mark.parametrize(
    ("error", "result", "log"),
    [(None, "fused", ""), (OSError("no gcc\nmore"), "eager", "no gcc;"), (ImportError(), "eager", "ImportError;")],
)
def test_compiling_is_tried_once_and_only_for_large_batches(monkeypatch, caplog, error, result, log):
    attempts = []

    def compile_trunk(trunk, **_):
        attempts.append(trunk)
        if error:
            raise error
        return lambda *_: "fused"

    monkeypatch.setattr("torch.compile", compile_trunk)
    monkeypatch.setattr(compiled_trunk, "use_compiler_cache", nullcontext)
    trunk = compiled_trunk.CompiledTrunk(SimpleNamespace(trunk=lambda *_: "eager"))
    assert [trunk(*torch.zeros(2, size)) for size in (1, 256, 128, 1)] == ["eager", result, result, "eager"]
    assert len(attempts) == 1
    assert log in caplog.text
    assert bool(said(caplog)) == bool(error)


@pytest.mark.parametrize(("installed", "description"), [("gcc", "cc"), ("clang", "cc"), ("none", "no C compiler")])
def test_installing_either_compiler_invalidates_a_cached_failure(monkeypatch, installed, description):
    monkeypatch.setattr("shutil.which", {installed: "cc"}.get)
    assert compiled_trunk.describe_triton_tools().startswith(f"{description} with")
