"""`ringrift status` and `ringrift probe` with nodes that lack a summary, or are not ready."""

import pytest

from p2p.cli.console import watch_status
from p2p.cli.node_commands.status import NO_SUMMARY
from p2p.cli.target_node import NodeTarget
from p2p.transport.client.errors import NodeRefusal
from tests.support.builders.nights import good_night
from tests.support.builders.statuses import PLAIN
from tests.unit.cli.harness import URL


def test_a_node_may_be_live_before_it_is_ready(cli, node):
    node.responses = {"GET /livez": {}, "GET /readyz": [NodeRefusal("no leader", 503), {}]}
    assert cli("probe --live").stdout == "live\n"
    assert cli("probe", 1).stderr == "no leader\n"
    assert cli("probe").stdout == "ready\n"


@pytest.mark.parametrize(
    ("status", "code", "stderr"), [(404, 0, ""), (500, 0, "warning: no summary: why\n"), (400, 2, "error: why\n")]
)
def test_a_missing_summary_is_an_error_only_if_the_period_is_invalid(cli, node, status, code, stderr):
    node.responses = {"GET /status": PLAIN, "GET /summary": NodeRefusal("why", status)}
    result = cli("status", code)
    assert result.stderr == stderr
    assert (NO_SUMMARY in result.stdout) is (code == 0)


def test_the_plan_is_shown_with_its_reasons(cli, node):
    status = good_night().inputs().status
    node.responses = {"GET /status": status}
    assert "search: version 2 (a trained net" in cli("status --plan").stdout
    node.responses = {"GET /status": status.model_copy(update={"games": ()})}
    assert "reports no plan" in cli("status --plan").stdout


def test_the_local_folder_never_stands_in_for_a_remote_node(cli):
    cli(f"status --summary --url {URL}", 3)
    cli(f"report run.html --url {URL}", 3)


def test_the_summary_can_be_watched(cli, node, clock):
    node.responses["GET /summary"] = [{"at": 1}, {"at": 2}, KeyboardInterrupt()]
    assert cli("status --watch --summary --period 12h --json").stdout == '{"at":1}\n{"at":2}\n'
    assert set(node.requests) == {"GET /summary?period=12h"}


@pytest.mark.parametrize("plain", [False, True])
def test_a_terminal_is_redrawn_in_place_unless_plain_lines_are_wanted(cli, node, clock, monkeypatch, capsys, plain):
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.setenv("TERM", "xterm")
    node.responses["GET /status"] = [b"first", b"second", KeyboardInterrupt()]
    watch_status(NodeTarget(), bytes.decode, 1.0, as_json=False, plain=plain)
    output = capsys.readouterr().out
    assert "second" in output
    assert ("\x1b[" not in output) is plain
