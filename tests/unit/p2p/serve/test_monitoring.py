"""A stale server says so in its health, metrics, log and notifications."""

import asyncio
import json
from pathlib import Path

import numpy as np
import pytest

from managers.report.diagnostics import incident_debouncing
from managers.runtime.supervisor import Supervisor
from p2p.notify import notifier
from p2p.serve import champion_updater
from p2p.serve.move_server import NOTIFY_VARIABLE, MoveServer
from p2p.serve.options import ServeOptions
from ringrift_core.config.environment import ConfigError
from tests.support.system.webhook_receiver import SECRET, running_receiver


def build_server(folder: Path, url: str) -> MoveServer:
    options = ServeOptions(host="127.0.0.1", port=0, follow=(str(folder),), workers=1, device="cpu", tokens=None,
                           public=False, open_max=1, per_s=None, origins=(), tls=None)  # fmt: skip
    return MoveServer(options, {NOTIFY_VARIABLE: url})


def test_a_stalled_duty_is_reported_everywhere(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog):
    monkeypatch.setattr(champion_updater, "DEADLINE_S", 0.5)
    for module, name in (
        (incident_debouncing, "DEBOUNCE_S"),
        (incident_debouncing, "QUIET_START_S"),
        (notifier, "GROUP_WAIT_S"),
        (notifier, "NOTIFY_AFTER_S"),
        (notifier, "POLL_S"),
    ):
        monkeypatch.setattr(module, name, 0.1)

    async def run() -> dict:
        async with Supervisor(server._background_services(), np.random.default_rng(0)), asyncio.timeout(120):
            while not receiver.texts:  # noqa: ASYNC110 - another thread receives it
                await asyncio.sleep(0.05)
        return json.loads((await server._handle_health(None)).text)

    with running_receiver() as receiver:
        server = build_server(tmp_path, receiver.url)
        tmp_path.rmdir()
        health = asyncio.run(run())
    (problem,), (condition,) = health["problems"], health["conditions"]
    for text in (problem, condition["message"], receiver.texts[0], caplog.text):
        assert "the folder does not exist" in text
        assert SECRET not in text
    assert b'ringrift_conditions{severity="warning",type="FollowingStalled"} 1.0' in server._metrics.render()


def test_an_invalid_webhook_is_refused_without_showing_it(tmp_path: Path):
    with pytest.raises(ConfigError, match=NOTIFY_VARIABLE) as refusal:
        build_server(tmp_path, SECRET)
    assert SECRET not in str(refusal.value)
