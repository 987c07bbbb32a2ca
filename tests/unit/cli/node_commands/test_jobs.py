"""`ringrift-p2p jobs`: an id and the commands beside it, logs that go on elsewhere, the end of a job."""

import json

import pytest
from typer.testing import CliRunner

from p2p.cli.node import app
from p2p.cli.node_commands import jobs as module
from tests.support.nodes.recorded_node import RecordedNode
from tests.unit.cli.harness import DOWN

JOB = {"id": "training-1", "why": "it succeeded"}
LOG = "GET /jobs/training-1/log"


def page(*lines: str, following: int, ended: bool = False, node: str = "a") -> dict[str, object]:
    return {"lines": lines, "next": following, "ended": ended, "node": node}


def run(node: RecordedNode, *words: str, code: int = 0) -> str:
    done = CliRunner().invoke(app, ["jobs", *words, "--url", node.url])
    assert done.exit_code == code, done.output
    return done.output


@pytest.mark.parametrize("first", [["training-1", "--json"], ["--json", "training-1"]])
def test_options_may_stand_on_both_sides_of_an_id_as_before_there_were_commands(first: list[str]):
    with RecordedNode({"GET /jobs/training-1": JOB}) as node:
        assert json.loads(run(node, *first)) == JOB


def test_a_log_is_read_to_its_end_page_by_page(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(module, "POLL_S", 0.0)
    pages = [
        page("one", "two", following=8),
        page("three", following=14),
        page(following=14),
        page("late", following=19),
    ]
    with RecordedNode({LOG: pages}) as node:
        assert run(node, "log", "training-1") == "one\ntwo\nthree\n"
        assert [asked.query["from"] for asked in node.requests] == ["0", "8", "14"]


def test_whoever_follows_a_job_to_another_node_reads_its_log_there_from_the_beginning(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(module, "POLL_S", 0.0)
    pages = [
        page("one", following=4), page(following=4), page("x", following=6, node="b"),
        page("again", following=6, node="b"), page(following=6, ended=True, node="b"),
    ]  # fmt: skip
    with RecordedNode({LOG: pages}) as node:
        assert run(node, "log", "training-1", "--follow") == "one\nnote: training-1 is on b now\nagain\n"
        assert [asked.query["from"] for asked in node.requests] == ["0", "4", "4", "0", "6"]


def test_a_job_is_cancelled_with_a_reason_and_the_answer_says_what_comes_next():
    with RecordedNode(
        {"POST /admin/jobs/training-1/cancel": {**JOB, "why": "cancelled: too slow; its steps\nare lost"}}
    ) as node:
        said = run(node, "cancel", "training-1", "--reason", "too slow")
        assert said == "training-1: cancelled: too slow; its steps are lost\n"
        assert node.requests[0].body == {"reason": "too slow"}


@pytest.mark.parametrize("words", [["log", "a/b"], ["cancel", ".."], ["a b"]])
def test_what_is_no_id_is_asked_of_nobody(words: list[str]):
    with RecordedNode({}) as node:
        assert "is not a job id" in run(node, *words, code=2)
        assert node.requests == []


def test_following_a_log_gives_each_outage_the_full_time(cli, node, clock):
    node.responses[LOG] = [page("one", following=4), page(following=4), DOWN, page("two", following=8), DOWN]
    assert cli("jobs log training-1 --follow", 3).stdout == "one\ntwo\n"
    assert clock.slept_s == 2 * module.POLL_S + module.OUTAGE_MAX_S


def test_only_a_log_that_is_already_being_followed_is_waited_for(cli, node, clock):
    node.responses[LOG] = [page("one", following=4), DOWN]
    cli("jobs log training-1", 3)
    cli("jobs log training-1 --follow", 3)
    assert clock.slept_s == 0


def test_the_note_of_a_log_is_printed_once(cli, node):
    note = {"note": "a is gone"}
    node.responses[LOG] = [page("one", following=4) | note, page(following=4) | note]
    assert cli("jobs log training-1").stderr == "note: a is gone\n"
    assert json.loads(cli("jobs log training-1 --json").stdout)["next"] == 4


def test_earlier_attempts_are_shown_with_their_failures(cli, node):
    tail = {"node": "a", "saved_at": 1e9, "fence": 1, "end": 9, "lines": ["step 3"]}
    nothing = {"tails": [], "unavailable": ["b"]}
    node.responses[f"{LOG}-tails"] = [{"tails": [tail, tail | {"failure": "out of memory"}]}, nothing]
    result = cli("jobs log training-1 --previous")
    assert "while it was running\nstep 3\n--- attempt on a" in result.stdout
    assert result.stdout.endswith("when it failed: out of memory\nstep 3\n")
    assert result.stderr == ""

    assert "was found\nnote: could not search b" in cli("jobs log training-1 --previous").stderr
    assert json.loads(cli("jobs log training-1 --previous --json").stdout) == nothing
    cli("jobs log training-1 --previous --follow", 2)


def test_an_option_with_a_value_may_precede_the_command(cli, node):
    node.responses[LOG] = page("one", following=4, ended=True)
    assert cli("jobs --data-dir cancel log training-1").stdout == "one\n"
