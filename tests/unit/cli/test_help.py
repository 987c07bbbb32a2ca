"""`--help` and shell completion of both command lines."""

import pytest
import typer
from typer.testing import CliRunner

from p2p.cli import main, node
from p2p.cli.command_groups import HELP_PANELS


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
        (node.app, "ringrift-p2p stat", "status"),
        (node.app, "ringrift-p2p config hist", "history"),
        (node.app, "ringrift-p2p config set --data", "--data-dir"),
    ],
)
def test_the_shell_completes_commands_options_and_games(app, line, expected):
    variables = {"COMPLETE": "complete_bash", "COMP_WORDS": line, "COMP_CWORD": str(line.count(" "))}
    assert CliRunner().invoke(app, env=variables, complete_var="COMPLETE").output.split() == [expected]
