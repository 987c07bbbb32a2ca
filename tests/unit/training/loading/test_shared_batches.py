"""Batches in a shared file, also where system calls are missing or do only part of their work."""

import os
from types import SimpleNamespace

import numpy as np
import pytest

from ringrift_core.errors import InvariantError
from ringrift_core.training.loading import shared_batches
from ringrift_core.training.loading.shared_batches import HEADER_BYTES, SharedBatchBuffer, create_memory_file


@pytest.fixture
def buffer():
    with os.fdopen(create_memory_file("batches"), "rb") as file:
        yield SharedBatchBuffer(file.fileno())


@pytest.mark.parametrize("has_short_calls", [False, True])
def test_each_slot_keeps_its_own_arrays(buffer, monkeypatch, has_short_calls):
    if has_short_calls:
        calls = SimpleNamespace(
            pread=lambda file, size, offset: os.pread(file, min(size, 100), offset),
            pwrite=lambda file, content, offset: os.pwrite(file, content[:100], offset),
        )
        monkeypatch.setattr(shared_batches, "os", calls)
    batches = [
        {"ids": np.full(3, slot, np.uint8), "cells": np.arange(40.0).reshape(5, 8).T + slot} for slot in range(3)
    ]
    for slot, arrays in enumerate(batches):
        assert buffer.write(slot, arrays) == HEADER_BYTES + 64 + 320
    for slot, arrays in enumerate(batches):
        layout = buffer.read_layout(slot)
        block = np.zeros(layout.size_bytes, np.uint8)
        buffer.read(slot, block)
        np.testing.assert_equal(layout.array_views(block), arrays)


def test_a_truncated_batch_is_an_error(buffer):
    buffer.write(0, {"ids": np.zeros(3, np.uint8)})
    with pytest.raises(InvariantError, match="ends after 3 of 5 bytes"):
        buffer.read(0, np.zeros(5, np.uint8))


@pytest.mark.parametrize("libc", [SimpleNamespace(), SimpleNamespace(memfd_create=lambda *_: -1)])
def test_a_system_without_memory_files_uses_a_temporary_file(monkeypatch, caplog, libc):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    monkeypatch.setattr(shared_batches.ctypes, "CDLL", lambda *_, **__: libc)
    with os.fdopen(create_memory_file("batches"), "wb") as file:
        file.write(b"batch")
    assert "using a temporary file" in caplog.text
