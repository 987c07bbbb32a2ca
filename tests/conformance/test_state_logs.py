"""The state machine computes the bytes of 0.3.0 in schema 1 and of 0.4.0 in schema 2; finalizing gives one state.

STATE_LOGS and STATE_LOGS_2 name other recordings of record_state_logs.py, such as ones with many more seeds.
"""

import hashlib
import json
import lzma
import os
import re
from pathlib import Path
from typing import get_args

import pytest

from managers.state.cluster_state import CommandResult
from managers.state.commands import CommandEnvelope, CommandPayload, FinalizeUpgrade, ResumeAll
from managers.state.records import jobs, learners, members
from managers.state.reducers import apply_command
from managers.state.refusals import RefusalCode
from managers.state.schema import SCHEMA_NEWEST
from managers.state.schema1.refusals import SENTENCES
from managers.state.state_machine import StateMachine
from managers.state.versioned_codec import decode_command, decode_result, encode_command, encode_result

FIXTURE = Path(__file__).parents[1] / "released" / "state_logs.json.xz"
RECORDING = json.loads(lzma.decompress(Path(os.environ.get("STATE_LOGS", FIXTURE)).read_bytes()))
FIXTURE_2 = FIXTURE.with_name("state_logs_2.json.xz")
LOGS_2 = json.loads(lzma.decompress(Path(os.environ.get("STATE_LOGS_2", FIXTURE_2)).read_bytes()))["logs"]
MACHINE = StateMachine()
OLD_COMMAND = CommandEnvelope(version=1, client="old", sequence=1, at=0, body=ResumeAll(by="old"))
FINALIZE = encode_command(
    CommandEnvelope(client="new", sequence=1, at=0, body=FinalizeUpgrade(schema_version=SCHEMA_NEWEST)),
    MACHINE.initial(),
)
LIMIT_MODULES = {
    "apply": apply_command,
    "jobs": jobs,
    "learners": learners,
    "members": members,
}  # by their names in 0.3.0
FINALIZE_EVERY = 50  # commands
IN_FLIGHT = 15  # commands of the earlier version that follow a finalization
ENCODINGS = {  # how a snapshot shows each fact in schema 1 (None: only by inference) and in later schemas
    "invited guest": (None, r'"origin":"invited"'),
    "rented guest": (None, r'"origin":"rented"'),
    "invitation": (None, r'"invitations":\{"'),
    "view token": (None, r'"view_tokens":\{"'),
    "admin token": (r'"name":"ADMIN_TOKEN\.a', r'"admin_token":\{'),
    "architecture": (None, r'"arch":"huge"'),
    "contest": (r'"size":"nano or micro"', r'"rival_size":"micro"'),
    "out of memory": (None, r'"cause":"out_of_memory","exhausted_node"'),
    "lost node": (r'"reason":"the node did not renew its lease"', r'"cause":"lease_expired"'),
    "aborted gauntlet": (r'"reason":"gauntlet-[^ ]+ (failed|cancelled): ', r'"aborted":\{'),
    "refusal": (r'"accepted":false,"seq":\d+,"reason":"[^"]', r'"refusal":\{"code"'),
    "canary player": (None, r'"failed":0,"node":"'),
}

each_log = pytest.mark.parametrize("log", RECORDING["logs"].values(), ids=RECORDING["logs"])


@pytest.fixture(autouse=True)
def recorded_limits(monkeypatch):
    for name, limit in RECORDING["limits"].items():
        module, _, constant = name.partition(".")
        monkeypatch.setattr(LIMIT_MODULES[module], constant, limit)


def replay(state, steps):
    for command, _, _ in steps:
        state, _ = MACHINE.apply(state, command.encode())
    return state


def finalize(state):
    state, result = MACHINE.apply(state, FINALIZE)
    assert result.accepted
    return state


def restart(state):
    return MACHINE.load(MACHINE.dump(state))


@each_log
@pytest.mark.parametrize("restarts", [False, True], ids=["replayed", "restarted"])
def test_commands_results_and_snapshots_have_the_released_bytes(log, restarts):
    state = MACHINE.initial()
    for command, released_result, released_digest in log:
        after, result = MACHINE.apply(state, command.encode())
        snapshot = MACHINE.dump(after)
        assert encode_result(result, OLD_COMMAND).model_dump_json() == released_result, command
        assert hashlib.sha256(snapshot).hexdigest().startswith(released_digest), command
        if result.accepted:
            assert encode_command(decode_command(command.encode(), state), state).decode() == command
        else:
            assert decode_result(CommandResult.model_validate_json(released_result)).refusal.code is result.refusal.code
        state = MACHINE.load(snapshot) if restarts else after


@pytest.mark.parametrize("log", LOGS_2.values(), ids=LOGS_2)
def test_schema_2_has_the_released_bytes(log):
    state = MACHINE.initial()
    for command, released_result, released_digest in log:
        after, result = MACHINE.apply(state, command.encode())
        assert result.model_dump_json() == released_result, command
        assert hashlib.sha256(MACHINE.dump(after)).hexdigest().startswith(released_digest), command
        if result.accepted:
            assert encode_command(decode_command(command.encode(), state), state).decode() == command
        state = after
    assert state.schema_version == 2


@pytest.mark.parametrize("log", [*RECORDING["logs"].values(), *LOGS_2.values()])
def test_replicas_that_loaded_different_snapshots_are_identical_after_finalization(log):
    replayed = MACHINE.initial()
    for end in range(FINALIZE_EVERY, len(log), FINALIZE_EVERY):
        steps = log[end - FINALIZE_EVERY : end]
        restarted_earlier, replayed = replay(restart(replayed), steps), replay(replayed, steps)
        final = finalize(replayed)
        restarted_later = restart(final)
        for replica in (finalize(restarted_earlier), finalize(restart(replayed)), restarted_later):
            assert replica == final
            assert MACHINE.dump(replica) == MACHINE.dump(final)
        for command, _, _ in log[end : end + IN_FLIGHT]:
            final, result = MACHINE.apply(final, command.encode())
            restarted_later, _ = MACHINE.apply(restart(restarted_later), command.encode())
            assert MACHINE.dump(restarted_later) == MACHINE.dump(final), command
            if not result.accepted and str(1 << 62) not in command:  # such a file size breaks the released reducer too
                assert result.refusal.code is not RefusalCode.INTERNAL_ERROR, command


def test_finalization_replaces_every_old_encoding():
    before, after = "", ""
    for log in RECORDING["logs"].values():
        state = MACHINE.initial()
        for start in range(0, len(log), FINALIZE_EVERY):
            state = replay(state, log[start : start + FINALIZE_EVERY])
            before += MACHINE.dump(state).decode()
            after += MACHINE.dump(finalize(state)).decode()
    for fact, (old, typed) in ENCODINGS.items():
        assert [bool(re.search(typed, snapshots)) for snapshots in (before, after)] == [False, True], fact
        if old is not None:
            assert [bool(re.search(old, snapshots)) for snapshots in (before, after)] == [True, False], fact


def test_the_logs_have_every_released_command_and_refusal():
    kinds, codes = set(), set()
    for log in RECORDING["logs"].values():
        for command, released_result, _ in log:
            result = decode_result(CommandResult.model_validate_json(released_result))
            if result.accepted:
                kinds.add(json.loads(command)["body"]["kind"])
            else:
                codes.add(result.refusal.code)
    assert kinds == {
        body.model_fields["kind"].default for body in get_args(get_args(CommandPayload)[0]) if body.SINCE == 1
    }
    assert codes == set(SENTENCES)
