"""A folder for measured choices, and a GPU, for the tests of nets."""

from pathlib import Path

import pytest

from ringrift_core.nn.autotune import result_cache
from tests.unit.nn.timed_gpu import TimedGpu, plug_in


@pytest.fixture
def tuning_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Where what was measured is kept in this test."""
    monkeypatch.setattr(result_cache, "cache_dir", lambda: tmp_path)  # the kernels stay where they are
    return tmp_path / "tuning"


@pytest.fixture
def card(monkeypatch: pytest.MonkeyPatch) -> type[TimedGpu]:
    """A GPU that only keeps time."""
    return plug_in(monkeypatch)
