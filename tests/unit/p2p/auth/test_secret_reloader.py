"""When secrets are reloaded, and how a failed reload is reported."""

import asyncio

import pytest

from p2p.auth.secret_reloader import POLL_S, STALLED_S, SecretReloader
from ringrift_core.config.environment import ConfigError
from tests.support.system.threadless_loop import threadless


class WatchedSecret:
    def __init__(self, folder, *, is_valid=True, required=True):
        self.path = folder / "token"
        self.path.write_text("old")
        self.is_valid = is_valid
        self.loaded = []
        self.now = 1000.0
        self.reloader = SecretReloader(lambda: self.now)
        self.reloader.watch_files("token", [self.path], self.load, required=required)

    def load(self):
        if not self.is_valid:
            raise ConfigError("it is malformed")
        self.loaded.append(self.path.read_text())

    def reasons(self):
        return [condition.reason for condition in self.reloader.failure_conditions()]


def test_a_change_is_loaded_once_after_it_has_lasted_for_two_polls(tmp_path):
    secret = WatchedSecret(tmp_path)
    secret.path.write_text("newer")
    for expected in (["old"], ["old", "newer"], ["old", "newer"]):
        secret.reloader.reload_changed()
        assert secret.loaded == expected


def test_a_failed_reload_is_logged_once_and_retried_without_a_change(tmp_path, caplog):
    secret = WatchedSecret(tmp_path)
    secret.is_valid = False
    secret.reloader.reload_changed(force=True)
    assert "malformed" in caplog.text
    secret.reloader.reload_changed()
    assert (secret.reasons(), caplog.text.count("malformed")) == (["InvalidFile"], 1)
    secret.is_valid = True
    secret.reloader.reload_changed()
    assert secret.reasons() == []


def test_an_invalid_file_stops_the_start_only_if_it_is_required(tmp_path):
    with pytest.raises(ConfigError):
        WatchedSecret(tmp_path, is_valid=False)
    secret = WatchedSecret(tmp_path, is_valid=False, required=False)
    secret.reloader.reload_changed()
    assert secret.reasons() == ["InvalidFile"]


def test_a_slow_poll_is_reported_while_it_lasts(tmp_path):
    secret = WatchedSecret(tmp_path)
    reports = []

    def hang():
        secret.now += 0.6 * STALLED_S
        reports.append(secret.reasons())

    secret.reloader.listeners += [hang, hang]
    secret.reloader.reload_changed(force=True)
    assert (reports, secret.reasons()) == ([[], ["TimedOut"]], [])


@threadless
async def test_a_requested_reload_happens_at_once_and_only_once(tmp_path):
    secret = WatchedSecret(tmp_path)
    async with secret.reloader.poll_in_background():
        await asyncio.sleep(POLL_S / 4)
        secret.reloader.request_reload()
        for wait_s in (POLL_S / 4, 3 * POLL_S):
            await asyncio.sleep(wait_s)
            assert secret.loaded == ["old", "old"]
