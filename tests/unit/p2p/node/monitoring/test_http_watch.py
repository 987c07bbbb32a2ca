"""Refused requests are counted on the disk, each once."""

import asyncio
from collections import Counter
from pathlib import Path
from types import SimpleNamespace

import pytest

from managers.machine.state_manager import StateManager
from p2p.api.request_metrics import RequestMetrics
from p2p.auth.refusal import Refusal
from p2p.node.monitoring.http_watch import FLUSH_MEASUREMENTS, MEASURE_S, LoopLagAndRefusalMonitor
from p2p.transport.server.refusal_log import RefusalLog
from ringrift_core.errors import StorageError
from tests.support.nodes.scripted_parts import run_services
from tests.support.system.threadless_loop import threadless


def test_refusals_are_stored_once_and_again_after_a_disk_that_failed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    async def run() -> list[tuple[str, int]]:
        refusals = RefusalLog(lambda: 0.0)

        def refuse(code: str) -> None:
            refusals.record(Refusal(code, 401, ""), "GET", "/", "10.0.0.1")

        async with StateManager(tmp_path / "n", lambda: 1.9e9) as kept:
            watch, count = LoopLagAndRefusalMonitor(RequestMetrics({}), refusals, kept), kept.count_refusal
            for code in ("clock_off", "clock_off", "replayed"):
                refuse(code)
            await watch.save_refusal_counts()
            await watch.save_refusal_counts()

            async def fail(_code: str, _count: int = 1) -> None:
                raise StorageError("full")

            refuse("clock_off")
            monkeypatch.setattr(kept, "count_refusal", fail)
            await watch.save_refusal_counts()
            monkeypatch.setattr(kept, "count_refusal", count)
            await watch.save_refusal_counts()
            return [(it.code, it.count) for it in await kept.refusals()]

    assert asyncio.run(run()) == [("clock_off", 3), ("replayed", 1)]


@threadless
async def test_lag_is_measured_often_and_refusals_are_logged_and_stored_rarely():
    lags_s = []
    flushed = asyncio.Event()
    stored = asyncio.Queue()
    monitor = LoopLagAndRefusalMonitor(
        SimpleNamespace(record_event_loop_lag=lags_s.append),
        SimpleNamespace(flush=flushed.set, counts=Counter(wrong_token=2)),
        SimpleNamespace(count_refusal=lambda *entry: stored.put(entry)),
    )
    async with run_services(monitor.service):
        assert await stored.get() == ("wrong_token", 2)
    assert flushed.is_set()
    assert lags_s == [0] * FLUSH_MEASUREMENTS
    assert monitor.service.progress_s > MEASURE_S
