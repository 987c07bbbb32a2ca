"""What survives the encoding of schema 1, which nodes of earlier releases read and write."""

import pytest

from managers.state import commands
from managers.state.records.members import NodeTrustOrigin
from managers.state.records.run_history import LossSample
from managers.state.versioned_codec import (
    decode_command,
    decode_result,
    decode_state,
    encode_result,
    encode_state,
    new_guest_name,
)
from tests.support.builders.cluster_state import A, StateBuilder, canary, canary_outcome, selfplay, training_outcome

GUEST = "guest.00000001"


@pytest.fixture
def cluster():
    cluster = StateBuilder("a", schema=1)
    cluster.join(public_key="A" * 43)
    return cluster


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"reason": "crashed"}, ("crashed", None, None)),
        ({"reason": "crashed", "cause": "out_of_memory"}, ("out of memory: crashed", "out_of_memory", "a")),
        ({"reason": "not enough memory", "cause": "out_of_memory"}, ("not enough memory", "out_of_memory", "a")),
        ({"reason": "not enough memory", "retry_after_s": None}, ("not enough memory", "out_of_memory", None)),
    ],
)
def test_a_lack_of_memory_travels_in_the_reason_and_its_node_in_the_client_name(cluster, fields, expected):
    name = cluster.enqueue(selfplay())
    cluster.submit(commands.Fail(job=name, fence=cluster.start_job(name), **fields), client=f"a/1/jobs/{name}/1")
    job = cluster.job(name)
    assert (job.reason, job.cause, job.exhausted_node) == expected
    assert b'"cause"' not in encode_state(cluster.state)
    assert decode_state(encode_state(cluster.state)) == cluster.state


def test_lost_and_cancelled_jobs_canaries_and_runs_survive_a_snapshot(cluster):
    run = cluster.enqueue_training()
    curve = (LossSample(step=1, total=1, policy=1, value=1, learning_rate=1),)
    cluster.do(commands.Complete(job=run, fence=cluster.start_job(run), outcome=training_outcome(A), curve=curve))
    cluster.force_promote(A)
    cluster.complete(cluster.enqueue(canary(A)), canary_outcome(), took_s=5)
    cluster.do(commands.Cancel(job=cluster.enqueue(selfplay()), reason="not enough memory"))
    lost = cluster.enqueue(selfplay())
    cluster.submit(commands.MarkJobStarted(job=lost, fence=cluster.lease(lost)), client=f"a/1/jobs/{lost}/1")
    cluster.do(commands.ExpireLeases(node="a", session=1))
    assert cluster.learner().history == ()
    assert decode_state(encode_state(cluster.state)) == cluster.state


@pytest.mark.parametrize(
    ("payload", "sentence"),
    [
        (commands.Drain(node="b"), "b is no member"),
        (commands.Join(node="a", session=2, cores=1), "bring back its identity"),
    ],
)
def test_a_refusal_is_sent_and_stored_as_the_sentence_of_earlier_releases(cluster, payload, sentence):
    command = cluster.command(payload, "client", 1)
    result = cluster.send(command)
    sent = encode_result(result, command)
    assert sent.refusal is None
    assert sentence in sent.reason
    assert decode_result(sent) == result
    assert sentence.encode() in encode_state(cluster.state)


@pytest.mark.parametrize(
    "payload",
    [
        commands.SetAdminToken(digest="d", node="a", session=1),
        commands.RevokeAdminToken(digest="d", node="a", session=1),
        commands.TakeRole(role="ADMIN_TOKEN.d", node="a", session=1, lease_s=99),
        commands.Join(node="b", session=5, cores=0),
        commands.Join(node=GUEST, session=10**12, cores=0, origin="invited"),
    ],
)
def test_a_command_that_resembles_another_in_schema_1_keeps_its_meaning(cluster, payload):
    content = commands.encode(cluster.command(payload, "client", 1))
    assert decode_command(content, cluster.state).body == payload


def test_a_guest_with_cores_is_a_member_whatever_its_session(cluster):
    cluster.join(GUEST, session=5, cores=1)
    assert GUEST in cluster.state.members


@pytest.mark.parametrize("schema", [1, 2])
def test_revoking_an_admin_token_that_was_replaced_keeps_the_new_one(schema):
    cluster = StateBuilder("a", schema=schema)
    cluster.join()
    for command, digest, expected in (
        (commands.SetAdminToken, "old", "old"),
        (commands.SetAdminToken, "new", "new"),
        (commands.RevokeAdminToken, "old", "new"),
        (commands.RevokeAdminToken, "new", None),
    ):
        cluster.do(command(digest=digest, node="a", session=1))
        assert getattr(cluster.state.admin_token, "digest", None) == expected
    cluster.expect_refusal(commands.SetAdminToken(digest="d", node="stranger", session=1))


def test_the_name_of_a_new_guest_encodes_its_origin(cluster, monkeypatch):
    monkeypatch.setattr("secrets.randbelow", lambda limit: limit - 1)
    assert new_guest_name(cluster.state, NodeTrustOrigin.INVITED).startswith("guest.00")
    assert new_guest_name(cluster.state, NodeTrustOrigin.RENTED).startswith("guest.ff")
