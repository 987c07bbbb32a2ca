"""Every reason code has a text for people, and the state stores only the code."""

import ast
from pathlib import Path
from string import Formatter

import managers.state
from managers.state.cluster_state import CommandResult
from managers.state.commands import Cancel, Drain
from managers.state.reason_messages import JOB_CAUSES, REFUSALS, describe_job_end_reason, with_refusal_text
from managers.state.records.jobs import JobEndCause
from managers.state.refusals import CommandRefusal, RefusalCode
from tests.support.builders.cluster_state import StateBuilder


def test_every_code_has_a_text():
    assert set(REFUSALS) == set(RefusalCode)
    assert set(JOB_CAUSES) == {None, *JobEndCause}


def test_every_refusal_passes_the_parameters_of_its_text():
    raised = set()
    for path in Path(managers.state.__file__).parent.rglob("*.py"):
        calls = (node for node in ast.walk(ast.parse(path.read_text())) if isinstance(node, ast.Call))
        for call, argument in ((node, ast.unparse(arg)) for node in calls for arg in node.args):
            if argument.startswith("RefusalCode."):
                raised.add(code := RefusalCode[argument.removeprefix("RefusalCode.")])
                expected = {name for _, name, _, _ in Formatter().parse(REFUSALS[code]) if name}
                assert {keyword.arg for keyword in call.keywords} == expected, code
    assert raised == set(RefusalCode)


def test_rewording_does_not_change_the_snapshot(monkeypatch):
    before, after = StateBuilder(), StateBuilder()
    assert before.expect_refusal(Drain(node="{x}")) == "{x} is not a member of the cluster"
    monkeypatch.setitem(REFUSALS, RefusalCode.NOT_A_MEMBER, "unknown node {node}")
    assert after.expect_refusal(Drain(node="{x}")) == "unknown node {x}"
    assert before.machine.dump(before.state) == after.machine.dump(after.state)


def test_an_unexpected_refusal_from_a_voter_is_still_shown():
    unknown = CommandResult(accepted=False, seq=1, reason="some other sentence")
    incomplete = CommandResult(accepted=False, seq=1, refusal=CommandRefusal.from_code(RefusalCode.UNKNOWN_JOB))
    assert [with_refusal_text(result).reason for result in (unknown, incomplete)] == [unknown.reason, "unknown job ?"]


def test_a_cause_is_worded_but_what_a_person_wrote_is_not():
    cluster = StateBuilder()
    lost, cancelled = cluster.start_selfplay(), cluster.start_selfplay()
    cluster.join(session=2)
    cluster.do(Cancel(job=cancelled, reason="the node began anew"))
    cluster.state = cluster.machine.load(cluster.machine.dump(cluster.state))
    assert [(job.cause, describe_job_end_reason(job)) for job in map(cluster.job, (lost, cancelled))] == [
        (JobEndCause.NODE_RESTARTED, "the node was restarted"),
        (None, "the node began anew"),
    ]
