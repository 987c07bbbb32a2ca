"""`--help` and shell completion of both command lines."""

import re

import pytest
import typer
from typer.testing import CliRunner

from p2p.cli import main, node
from p2p.cli.command_groups import HELP_PANELS
from tests.support.system.cli_runner import run_cli


@pytest.mark.parametrize("app", [main.app, node.app])
def test_every_command_is_listed_under_its_heading(app):
    panels, commands = HELP_PANELS[app.info.name], typer.main.get_command(app).commands
    assert commands.keys() <= {name for names in panels.values() for name in names}, "add it to PANELS"
    text = CliRunner().invoke(app, ["--help"]).output
    for title, names in panels.items():
        assert f"│ {names[0]} " in text.split(f"─ {title} ")[1].splitlines()[1]


@pytest.mark.parametrize(("app", "words"), [(main.app, "loop"), (main.app, "shards ls"), (node.app, "")])
def test_flags_show_no_value(app, words):
    text = CliRunner().invoke(app, [*words.split(), "--help"]).output
    assert "--json" in text
    assert "<bool>" not in text


@pytest.mark.parametrize(
    ("app", "line", "expected"),
    [
        (main.app, "ringrift tou", "tournament"),
        (main.app, "ringrift train --data", "--data-dir"),
        (main.app, "ringrift play --game hex8_3", "hex8_3p"),
        (main.app, "ringrift stat", "status"),
        (main.app, "ringrift config hist", "history"),
        (node.app, "ringrift-p2p stat", "status"),
        (node.app, "ringrift-p2p config hist", "history"),
        (node.app, "ringrift-p2p config set --data", "--data-dir"),
    ],
)
def test_the_shell_completes_commands_options_and_games(app, line, expected):
    variables = {"COMPLETE": "complete_bash", "COMP_WORDS": line, "COMP_CWORD": str(line.count(" "))}
    assert CliRunner().invoke(app, env=variables, complete_var="COMPLETE").output.split() == [expected]


def test_ringrift_lists_the_commands_of_both_programs_and_a_dozen_come_first():
    names = [*typer.main.get_command(main.app).commands, *typer.main.get_command(node.app).commands, "run-node"]
    panels = run_cli("--help").stdout.split("╭─ ")[2:]  # The usage line and the options precede them.
    listed_names = [re.findall(r"(?m)^│ (\S+)", panel) for panel in panels]
    assert listed_names == [list(panel) for panel in HELP_PANELS["ringrift"].values()]
    assert sorted(name for panel in listed_names for name in panel) == sorted(names), "a name is missing or used twice"
    assert len(listed_names[0]) == 12


@pytest.mark.parametrize(("line", "exit_code"), [("jobs log 1", 3), ("run-node --set node.cores=many", 2)])
def test_both_spellings_give_the_same_message_and_exit_code(tmp_path, line, exit_code):
    result = run_cli(*line.split(), "--data-dir", tmp_path)
    released = run_cli(*line.removeprefix("run-node").split(), "--data-dir", tmp_path, command=node.main)
    assert result.returncode == released.returncode == exit_code
    assert result.stderr == released.stderr


def test_scripts_that_read_the_help_find_every_panel_of_commands_by_its_first_word():
    assert {title.split()[0] for panels in HELP_PANELS.values() for title in panels} == {"Commands"}


def test_a_terminal_gets_one_screen_that_says_how_to_list_all_commands(capsys, monkeypatch):
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    main.app(["--help"], standalone_mode=False)
    lines = capsys.readouterr().out.splitlines()
    assert len(lines) < 24
    assert max(map(len, lines)) <= 80
    assert "--help-all" in lines[-1]
    assert "verify-traces" in CliRunner().invoke(main.app, ["--help-all"]).output
