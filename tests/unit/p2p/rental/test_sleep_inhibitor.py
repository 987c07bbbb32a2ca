"""The inhibitor runs as long as the block, or the reason is reported."""

import os

import pytest

from p2p.rental.sleep_inhibitor import inhibit_sleep


def test_the_inhibitor_ends_with_the_block(tmp_path):
    with inhibit_sleep(["sh", "-c", 'echo $$ > "$0"; exec "$@"', str(tmp_path / "pid")]) as problem:
        pid = int((tmp_path / "pid").read_text())
        assert (problem, os.getsid(pid)) == ("", pid)
    with pytest.raises(ProcessLookupError):
        os.getsid(pid)


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        ([], "neither"),
        (["/missing/inhibitor"], "cannot run"),
        (["sh", "-c", "echo Access denied >&2"], "Access denied"),
    ],
)
def test_a_failure_is_explained(command, reason):
    with inhibit_sleep(command) as problem:
        assert reason in problem


@pytest.mark.parametrize(("version", "warns"), [("systemd 255 (255.4)", True), ("", True), ("systemd 257", False)])
def test_an_old_systemd_does_not_block_automatic_suspend(tmp_path, version, warns):
    program = tmp_path / "systemd-inhibit"
    program.write_text(f'#!/bin/sh\n[ "$1" = --version ] && echo "{version}" || exec "$@"\n')
    program.chmod(0o755)
    with inhibit_sleep([str(program)]) as problem:
        assert "automatic suspend" in problem if warns else problem == ""
