"""Tables in terminals of any width."""

import io

import pytest
from rich.console import Console

from p2p.cli.views.responsive_table import TerminalTable

ROWS = (
    ("selfplay-square8_2p-120", "cancelled", 12, "stopped to make room for canary-square8_2p-129"),
    ("[red]名前[/red]", None, 7, ["one line", "another\x1b[2J"]),
)


def lines_at(width: int) -> list[str]:
    table, out = TerminalTable("job", "status", "CPU s", "progress or reason", right={"CPU s"}), io.StringIO()
    for row in ROWS:
        table.add_row(*row)
    Console(file=out, width=width, color_system=None).print(table)
    return [it.rstrip() for it in out.getvalue().splitlines()]


@pytest.mark.parametrize("width", [36, 48, 60, 61, 62, 80, 200])
def test_no_word_is_broken_or_cut(width: int):
    words = {word for line in lines_at(width) for word in line.split()}
    assert {*" ".join(map(str, ROWS[0])).split(), "[red]名前[/red]", "status", "progress", "reason"} <= words
    assert "\x1b" not in "".join(words)


def test_a_wide_terminal_has_a_line_for_each_row():
    assert lines_at(200)[:2] == [
        "job                      status     CPU s  progress or reason",
        "selfplay-square8_2p-120  cancelled     12  stopped to make room for canary-square8_2p-129",
    ]


def test_a_narrow_terminal_has_a_block_for_each_row():
    assert lines_at(48)[1:4] == ["job       selfplay-square8_2p-120", "status    cancelled", "CPU s     12"]
