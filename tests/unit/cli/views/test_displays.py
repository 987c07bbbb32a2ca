"""The choice of a display, and its output over time."""

import io
from contextlib import ExitStack, redirect_stdout
from types import SimpleNamespace

import pytest

from p2p.cli.views.displays import BackgroundWriter, PlainTextDisplay, choose_display
from p2p.cli.views.status import StatusRenderFunctions

RENDERER = StatusRenderFunctions(str, lambda status: {status.uptime_s: str(status.uptime_s)}, summary_s=60)

pytestmark = pytest.mark.usefixtures("complete_output")


def test_a_terminal_is_redrawn_and_keeps_only_its_messages(monkeypatch, capsys):
    for name, value in {"TTY_COMPATIBLE": "1", "FORCE_COLOR": "1", "TERM": "xterm", "COLUMNS": "80"}.items():
        monkeypatch.setenv(name, value)
    with ExitStack() as stack:
        assert not choose_display(stack, RENDERER, None, plain=True).live
        display = choose_display(stack, RENDERER, None, plain=False)
        display.show_status("first")
        display.show_message("a message")
        display.show_status("last")

    while_live, afterwards = capsys.readouterr().out.split("\x1b[?25h")  # shows the cursor again
    assert "first" in while_live
    assert "a message\n" in while_live
    assert "last" in while_live
    assert "last" not in afterwards


def test_plain_progress_is_printed_at_most_once_per_interval():
    out = io.StringIO()
    with BackgroundWriter() as writer:
        display = PlainTextDisplay(writer, out, RENDERER)
        for uptime_s in (100, 159, 160, 200):
            display.show_status(SimpleNamespace(uptime_s=uptime_s))
    assert out.getvalue() == "100\n160\n"


def test_after_a_broken_pipe_all_output_is_discarded(tmp_path):
    def fail():
        raise BrokenPipeError

    written = []
    with (tmp_path / "out").open("w") as out, redirect_stdout(out):
        with BackgroundWriter() as writer:
            writer.enqueue(fail)
            writer.enqueue(lambda: written.append("late"))
        print("at exit")
    assert (written, (tmp_path / "out").read_text()) == ([], "")
