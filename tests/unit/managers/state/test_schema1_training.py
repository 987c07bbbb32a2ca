"""The two sizes of a contest are typed in memory, and joined only in the bytes of schema 1."""

import json

import pytest

from managers.state.commands import Enqueue, FinalizeUpgrade, encode
from managers.state.versioned_codec import decode_state, encode_state
from tests.support.builders.cluster_state import StateBuilder, training

CONTEST = training().model_copy(update={"size": "nano", "rival_size": "micro"})
JOINED = training().model_copy(update={"size": "nano or micro"})


def test_sizes_are_joined_until_finalization():
    cluster = StateBuilder(schema=1)
    command = encode(cluster.command(Enqueue(task=CONTEST, priority=1), "a", 1))
    assert json.loads(command)["body"]["task"] == JOINED.model_dump(mode="json")
    cluster.fail_job(cluster.enqueue(CONTEST))
    job = cluster.enqueue(CONTEST)
    snapshot = encode_state(cluster.state)
    assert (snapshot.count(b'"size":"nano or micro"'), snapshot.count(b"rival_size")) == (2, 0)
    assert decode_state(snapshot).jobs.active[job].task == cluster.job(job).task == CONTEST
    cluster.do(FinalizeUpgrade(schema_version=2))
    snapshot = encode_state(cluster.state)
    assert (snapshot.count(b" or "), snapshot.count(b'"rival_size":"micro"')) == (0, 2)


@pytest.mark.parametrize("schema", [1, 2])
def test_a_program_may_still_queue_joined_sizes(schema):
    cluster = StateBuilder(schema=schema)
    assert cluster.job(cluster.enqueue(JOINED)).task == CONTEST


@pytest.mark.parametrize("size", [None, "nano", " or ", "a or ", " or b", "a or b or c", "a or or b"])
def test_any_size_of_schema_1_is_written_back_unchanged(size):
    cluster = StateBuilder(schema=1)
    job = cluster.enqueue(training().model_copy(update={"size": size}))
    snapshot = encode_state(decode_state(encode_state(cluster.state)))
    assert json.loads(snapshot)["jobs"]["active"][job]["task"]["size"] == size
