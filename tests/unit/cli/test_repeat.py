"""Commands with `--every`: the work is repeated, whatever goes wrong."""

from typing import NoReturn

import pytest

from p2p.cli import shared_options as repeating
from p2p.cli.shared_options import run_once_or_every
from ringrift_core.errors import RingriftError


class StoppedError(Exception):
    """Ctrl-C."""


def test_work_is_done_once_without_an_interval_and_its_error_is_the_commands():
    done: list[int] = []
    run_once_or_every(None, lambda: done.append(1))
    assert done == [1]

    def fail() -> NoReturn:
        raise RingriftError("no node runs here")

    with pytest.raises(RingriftError):
        run_once_or_every(None, fail)


def test_work_is_repeated_after_an_error_and_at_regular_times(monkeypatch, capsys):
    now, paused, done = [100.0], [], []

    def sleep(seconds: float) -> None:
        paused.append(seconds)
        now[0] += seconds
        if len(paused) == 3:
            raise StoppedError

    def work() -> None:
        now[0] += 4
        done.append(now[0])
        if len(done) == 1:
            raise RingriftError("no node runs here")

    monkeypatch.setattr(repeating, "monotonic", lambda: now[0])
    monkeypatch.setattr(repeating, "sleep", sleep)
    with pytest.raises(StoppedError):
        run_once_or_every(60.0, work)
    assert (len(done), paused) == (3, [56, 56, 56])
    assert capsys.readouterr().err == "error: no node runs here\n"
