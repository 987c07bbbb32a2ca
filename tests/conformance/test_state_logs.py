"""Logs of every release replay to the bytes that it computed, and migrate to one state (tests/released/README.md)."""

import hashlib
import json
import lzma
import re
from pathlib import Path

import pytest

from managers.machine.node_folder import NodeFolder
from managers.state.cluster_state import SCHEMA
from managers.state.commands import CommandEnvelope, HaltAll, encode
from managers.state.migrations.schema1.refusals import downgrade_result
from managers.state.records import jobs, learners, members
from managers.state.reducers import apply_command
from managers.state.state_machine import StateMachine
from p2p.membership.repair.stored_state import read_stopped_node_state
from tests.support.system.archives import unpack

RELEASED = Path(__file__).parents[1] / "released"
RECORDING = json.loads(lzma.decompress((RELEASED / "state_logs.json.xz").read_bytes()))
LOGS_2 = json.loads(lzma.decompress((RELEASED / "state_logs_2.json.xz").read_bytes()))["logs"]
MACHINE = StateMachine()
FIRST_COMMAND = encode(CommandEnvelope(client="new", sequence=1, at=0, body=HaltAll(by="new", reason="")))
LIMIT_MODULES = {
    "apply": apply_command,
    "jobs": jobs,
    "learners": learners,
    "members": members,
}  # by their names in 0.3.0
MIGRATE_EVERY = 50  # commands
ENCODINGS = {  # how a snapshot shows each fact in schema 1 (None: only by inference) and in later schemas
    "invited guest": (None, r'"origin":"invited"'),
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


def migrate(state):
    state, _ = MACHINE.apply(state, FIRST_COMMAND)
    assert state.schema_version == SCHEMA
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
        assert downgrade_result(result).model_dump_json() == released_result, command
        assert hashlib.sha256(snapshot).hexdigest().startswith(released_digest), command
        state = MACHINE.load(snapshot) if restarts else after


@pytest.mark.parametrize("log", LOGS_2.values(), ids=LOGS_2)
def test_schema_2_has_the_released_bytes(log):
    state = MACHINE.initial()
    for command, released_result, released_digest in log:
        if "but the content needs" in released_result:  # voters refused such a command before it reached a log
            continue
        after, result = MACHINE.apply(state, command.encode())
        assert result.model_dump_json() == released_result, command
        assert hashlib.sha256(MACHINE.dump(after)).hexdigest().startswith(released_digest), command
        state = after
    assert state.schema_version == 2


@pytest.mark.parametrize("log", [*RECORDING["logs"].values(), *LOGS_2.values()])
def test_replicas_that_loaded_different_snapshots_are_identical_after_the_migration(log):
    replayed = MACHINE.initial()
    for end in range(MIGRATE_EVERY, len(log), MIGRATE_EVERY):
        steps = log[end - MIGRATE_EVERY : end]
        restarted_earlier, replayed = replay(restart(replayed), steps), replay(replayed, steps)
        final = migrate(replayed)
        restarted_later = restart(final)
        for replica in (migrate(restarted_earlier), migrate(restart(replayed)), restarted_later):
            assert replica == final
            assert MACHINE.dump(replica) == MACHINE.dump(final)
        for command, _, _ in log[end : end + 1]:
            if '"version"' in command:
                assert MACHINE.apply(final, command.encode())[0] is final, "an old command changes nothing any more"


def test_the_migration_replaces_every_old_encoding():
    before, after = "", ""
    for log in RECORDING["logs"].values():
        state = MACHINE.initial()
        for start in range(0, len(log), MIGRATE_EVERY):
            state = replay(state, log[start : start + MIGRATE_EVERY])
            before += MACHINE.dump(state).decode()
            after += MACHINE.dump(migrate(state)).decode()
    for fact, (old, typed) in ENCODINGS.items():
        assert [bool(re.search(typed, snapshots)) for snapshots in (before, after)] == [False, True], fact
        if old is not None:
            assert [bool(re.search(old, snapshots)) for snapshots in (before, after)] == [True, False], fact


def test_the_folders_of_every_release_replay_to_its_state(tmp_path, monkeypatch):
    monkeypatch.undo()  # real nodes had the real limits
    monkeypatch.setattr(StateMachine, "migrate", lambda _machine, state: state)
    unpack(RELEASED / "logs.tar.xz", tmp_path)
    for name, recorded in json.loads((tmp_path / "digests.json").read_text()).items():
        state, commands, _ = read_stopped_node_state(NodeFolder(tmp_path / name))
        digest = hashlib.sha256(MACHINE.dump(state)).hexdigest()
        assert {"schema": state.schema_version, "commands": commands, "sha256": digest} == recorded, name
        assert restart(migrate(state)) == migrate(restart(state)), name
