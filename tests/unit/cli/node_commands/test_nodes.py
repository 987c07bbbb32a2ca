"""`ringrift-p2p nodes drain|pause|resume|remove`: what is asked, and what a person reads."""

import json

import pytest
import typer
from typer.testing import CliRunner

from p2p.cli.node import app
from p2p.cli.node_commands import nodes
from p2p.cli.shared_options import parse_duration
from tests.support.builders.statuses import node_row
from tests.support.nodes.recorded_node import RecordedNode
from tests.unit.cli.harness import DOWN, URL

ORDER = "/admin/nodes/gpu-1"


def answer(text: str, *waits: str) -> dict[str, object]:
    return {"node": "gpu-1", "done": not waits, "text": text, "waits": waits}


@pytest.fixture(autouse=True)
def _soon(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(nodes, "POLL_S", 0.01)


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("90m", 5400), ("1h30m", 5400), ("2h", 7200), ("45s", 45), ("1.5h", 5400), ("1H 30M", 5400), ("1d12h", 129_600)],
)
def test_a_duration_is_read(text: str, seconds: float):
    assert parse_duration(text) == seconds


@pytest.mark.parametrize("text", ["", "90", "0h", "30m1h", "1,5h", "-1h", "٣h", "1e9h"])
def test_what_is_no_duration_is_refused_with_an_example(text: str):
    with pytest.raises(typer.BadParameter, match="1h30m"):
        parse_duration(text)


@pytest.mark.parametrize(
    ("words", "order", "body"),
    [
        (["pause", "gpu-1", "--for", "2h"], "pause", {"for_s": 7200.0}),
        (["pause", "gpu-1"], "pause", {}),
        (["resume", "gpu-1"], "resume", {}),
        (["drain", "gpu-1"], "drain", {}),
        (["remove", "gpu-1"], "remove", {}),
    ],
)
def test_an_order_is_one_request(words: list[str], order: str, body: object):
    said = answer("gpu-1 is well")
    with RecordedNode({f"POST {ORDER}/{order}": said}) as node:
        done = CliRunner().invoke(app, ["nodes", *words, "--url", node.url])
        assert (done.exit_code, done.output) == (0, "gpu-1 is well\n")
        assert [it.body for it in node.requests] == [body]
        given = CliRunner().invoke(app, ["nodes", *words, "--url", node.url, "--json"])
        assert json.loads(given.output) == {**said, "waits": []}


def test_a_drain_says_what_is_left_and_waits_only_if_asked():
    steps = [answer("gpu-1 is draining", "job-1 must finish")] * 2 + [answer("gpu-1 is drained")]
    with RecordedNode({f"POST {ORDER}/drain": steps}) as node:
        done = CliRunner().invoke(app, ["nodes", "drain", "gpu-1", "--url", node.url])
        assert done.output == "gpu-1 is draining\n  waiting: job-1 must finish\n"
        done = CliRunner().invoke(app, ["nodes", "drain", "gpu-1", "--wait", "--url", node.url])
        assert done.output == "gpu-1 is draining\n  waiting: job-1 must finish\ngpu-1 is drained\n"


def test_a_removal_goes_on_while_another_node_becomes_leader():
    no_leader = (
        503,
        {"error": {"code": "no_leader", "message": "the cluster has no known leader right now; try again"}},
    )
    steps = [answer("gpu-1 is being removed", "gpu-1 is handing over its vote"), no_leader, answer("gpu-1 was removed")]
    with RecordedNode({f"POST {ORDER}/remove": steps}) as node:
        done = CliRunner().invoke(app, ["nodes", "remove", "gpu-1", "--url", node.url])
        assert (done.exit_code, done.output.splitlines()[-1]) == (0, "gpu-1 was removed")


@pytest.mark.parametrize(
    "words",
    [
        ["pause", "a/../b"],
        ["drain", ".."],
        ["pause", "gpu-1", "--for", "soon"],
        ["--json", "drain", "gpu-1"],
        ["drain"],
        ["forget", "gpu-1"],
    ],
)
def test_what_no_node_can_do_is_not_asked(words: list[str]):
    with RecordedNode() as node:
        assert CliRunner().invoke(app, ["nodes", *words, "--url", node.url]).exit_code == 2
        assert node.requests == []


def test_a_removal_shows_each_state_once_and_gives_up_on_a_lost_cluster(cli, node, clock, monkeypatch):
    monkeypatch.setattr(nodes, "POLL_S", 1.0)
    waiting = answer("gpu-1 is being removed", "its vote")
    node.responses[f"POST {ORDER}/remove"] = [waiting, waiting, DOWN]
    assert cli("nodes remove gpu-1 --with-results", 3).stdout.count("being removed") == 1
    assert node.bodies[f"{ORDER}/remove"] == {"with_results": True}
    assert clock.slept_s == 2 + nodes.RETRY_MAX_S


def test_the_end_of_a_nodes_log_is_printed(cli, node):
    node.responses["GET /nodes/gpu-1/log"] = {"node": "gpu-1", "lines": ["one", "two"]}
    assert cli("nodes log gpu-1 -n 2").stdout == "one\ntwo\n"
    assert node.requests == ["GET /nodes/gpu-1/log?lines=2"]


def test_the_list_has_the_roles_and_the_note_of_the_usage(cli, node):
    usage = {"gpu-1": {"role": "leader", "jobs": {}, "now": {}, "recent": {}}}
    node.responses["GET /nodes"] = {"nodes": [node_row("gpu-1")]}
    node.responses["GET /usage"] = {"nodes": usage, "recent_minutes": 5, "mean": {}, "note": "just started"}
    result = cli("nodes")
    assert "leader" in result.stdout
    assert result.stderr == "note: just started\n"


@pytest.mark.parametrize("option", [f"--url {URL}", "--data-dir other", "--all"])
def test_a_misplaced_option_does_not_send_the_request_to_the_default_node(cli, option):
    assert "put options after remove" in cli(f"nodes {option} remove gpu-1", 2).stderr
