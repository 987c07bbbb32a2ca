"""Nets as people save and download them: each is read, or named for what it is."""

import io
import os
import tracemalloc
from pathlib import Path

import numpy as np
import pytest
import safetensors.torch
import torch

from ringrift_core.commands.net import export_net_file
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.nn.formats.checkpoint import CHECKPOINT_BYTES_MAX, load_checkpoint, parse_checkpoint, save_checkpoint
from ringrift_core.nn.formats.file_types import needs_conversion
from ringrift_core.nn.net import Net
from ringrift_core.nn.overflow_check import require_finite_outputs
from ringrift_core.players.names import expert_net_path
from ringrift_core.registry import ModelRegistry
from tests.unit.registry.nets import NOW

KEY = ConfigKey.parse("hex8_2p")
EXPERT = expert_net_path(KEY)
FIELDS = torch.load(EXPERT, weights_only=True)
WEIGHTS = FIELDS["state_dict"]


def write_wrapped(path: Path, prefix: str, scale: float = 1.0) -> Path:
    torch.save({**FIELDS, "state_dict": {prefix + name: scale * value for name, value in WEIGHTS.items()}}, path)
    return path


def write_overflowing(path: Path, layers: tuple[str, ...] = ("",), scale: float = 1e12) -> Path:
    expert = load_checkpoint(EXPERT)
    for name, weight in expert.net.state_dict().items():
        weight.mul_(scale if name.startswith(layers) else 1)
    save_checkpoint(path, expert.net, expert.head)
    return path


def serialize(content: object, save=torch.save) -> bytes:
    save(content, file := io.BytesIO())
    return file.getvalue()


@pytest.mark.parametrize("prefix", ["module.", "_orig_mod.", "module._orig_mod.", "_orig_mod.module.", None])
def test_another_form_is_read_and_registered_as_a_standard_checkpoint(tmp_path: Path, prefix: str | None):
    if prefix is None:
        export_net_file(path := tmp_path / "net.safetensors", EXPERT, None)
    else:
        path = write_wrapped(tmp_path / "net.pth", prefix)
    torch.testing.assert_close(load_checkpoint(path, KEY).net.state_dict(), WEIGHTS, rtol=0, atol=0)
    with pytest.raises(StorageError, match="must be 'hex8_3p'"):
        load_checkpoint(path, ConfigKey.parse("hex8_3p"))
    registry = ModelRegistry(tmp_path / "models")
    version = registry.register(path, NOW)
    assert registry.register(path, NOW) == version
    stored = torch.load(registry.files.blob_path(version.sha256), weights_only=True)
    assert (stored.keys(), stored["version"]) == (FIELDS.keys(), FIELDS["version"])
    torch.testing.assert_close(stored["state_dict"], WEIGHTS, rtol=0, atol=0)
    assert not needs_conversion(registry.files.blob_path(version.sha256))


FILES = {
    "it has 0 bytes": lambda: b"",
    "not a zip file; it has 64 bytes": lambda: b"version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 1\n",
    "not a file in the format": lambda: serialize(np.zeros(1), lambda array, file: np.savez(file, array)),
    "damaged.* it has 50,000 bytes": lambda: EXPERT.read_bytes()[:50_000],
    "safetensors file lacks": lambda: safetensors.torch.save({"weight": torch.zeros(1)}),
    "bare weights": lambda: serialize(WEIGHTS),
    "a state_dict": lambda: serialize({"epoch": 3, "model": WEIGHTS}),
    "whole model": lambda: serialize(Net(KEY, "nano", version=2)),
    "state of a training run": lambda: serialize({"format": "ringrift.train-state/1"}),
    f"missing: {next(iter(WEIGHTS))}$": lambda: serialize({**FIELDS, "state_dict": dict(list(WEIGHTS.items())[1:])}),
    "unexpected: 'extra'": lambda: serialize({**FIELDS, "state_dict": {**WEIGHTS, "extra": torch.zeros(1)}}),
    "with and without": lambda: serialize({**FIELDS, "state_dict": {**WEIGHTS, "module.win.bias": torch.zeros(2)}}),
    "size small: wrong shape: stem": lambda: serialize({**FIELDS, "arch": "small"}),
}


@pytest.mark.parametrize("kind", FILES)
def test_a_refused_file_is_named_for_what_it_is(kind: str):
    with pytest.raises(StorageError, match=kind):
        parse_checkpoint(Path("net.pth"), FILES[kind]())


@pytest.mark.parametrize(
    ("suffix", "length", "kind"),
    [
        ("onnx", None, "not a zip file"),
        ("safetensors", -4, "truncated"),
        ("safetensors", 100, "it has 100 bytes"),
    ],
)
def test_an_unusable_export_is_named(tmp_path: Path, suffix: str, length: int | None, kind: str):
    export_net_file(path := tmp_path / f"net.{suffix}", EXPERT, None)
    with pytest.raises(StorageError, match=kind):
        parse_checkpoint(Path("net.pth"), path.read_bytes()[:length])


@pytest.mark.parametrize("allocate", [bytearray, lambda size: torch.empty(size, dtype=torch.uint8)])
def test_a_lack_of_memory_is_not_damage(monkeypatch: pytest.MonkeyPatch, allocate):
    monkeypatch.setattr(torch, "load", lambda *_, **__: allocate(1 << 60))
    with pytest.raises(MemoryError, match="not enough memory"):
        load_checkpoint(EXPERT)


def test_neither_a_small_nor_an_oversized_file_takes_the_memory_of_the_limit(tmp_path: Path):
    (path := tmp_path / "net.pth").touch()
    tracemalloc.start()
    try:
        for size, message in ((10, "it has 10 bytes"), (CHECKPOINT_BYTES_MAX + 1, "exceeds the limit")):
            os.truncate(path, size)
            with pytest.raises(StorageError, match=message):
                load_checkpoint(path)
        assert tracemalloc.get_traced_memory()[1] < CHECKPOINT_BYTES_MAX / 100
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    "write",
    [
        write_overflowing,
        lambda path: write_overflowing(path, ("policy.out",), 1e20),
        lambda path: write_overflowing(path, ("hidden", "win"), 1e20),
        lambda path: write_wrapped(path, "module.", 1e12),
    ],
)
def test_a_net_that_overflows_is_neither_registered_nor_exported(tmp_path: Path, write):
    path, registry = write(tmp_path / "net.pth"), ModelRegistry(tmp_path / "models")
    for use in (
        lambda: registry.register(path, NOW),
        lambda: export_net_file(tmp_path / "net.safetensors", path, None),
    ):
        with pytest.raises(StorageError, match="outputs overflow"):
            use()
    assert registry.versions(KEY) == ()


def test_every_expert_passes_the_output_check():
    for path in map(expert_net_path, CONFIG_KEYS):
        require_finite_outputs(path, load_checkpoint(path).net)
