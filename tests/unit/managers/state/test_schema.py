"""Schema versions: what may be written before and after finalization."""

import pytest

from managers.state.commands import CommandEnvelope, FinalizeUpgrade, HaltAll, decode, encode
from managers.state.records.base import StateRecord
from managers.state.schema import NotFinalizedError, field_added_in_schema, require_schema, required_schema
from managers.state.state_machine import StateMachine
from managers.state.versioned_codec import encode_command

MACHINE = StateMachine()
OLD = MACHINE.initial()
HALT = HaltAll(by="owner", reason="maintenance")
FINALIZE = FinalizeUpgrade(schema_version=2)


class Rack(StateRecord):
    zone: str = field_added_in_schema(3, "")


class Site(StateRecord):
    racks: dict[str, tuple[Rack, ...]]


def command(body, **fields):
    return CommandEnvelope(client=body.kind, sequence=1, at=1.0, body=body, **fields)


@pytest.fixture
def finalized():
    return MACHINE.apply(OLD, encode_command(command(FINALIZE), OLD))[0]


def test_a_new_field_is_not_written_at_its_default():
    assert Rack(zone="").model_dump_json() == "{}"
    assert Rack(zone="west").model_dump_json() == '{"zone":"west"}'


@pytest.mark.parametrize(("rack", "version"), [({}, 1), ({"zone": "west"}, 3), ({"zone": ""}, 3)])
def test_naming_a_new_field_at_any_depth_requires_its_schema(rack, version):
    assert required_schema(Site.model_validate({"racks": {"a": [{}, rack]}})) == version


def test_commands_and_snapshots_have_the_schema_of_the_cluster(finalized):
    for version, state in enumerate((OLD, finalized), 1):
        assert decode(encode_command(command(HALT), state)).version == version
        assert MACHINE.load(MACHINE.dump(state)).schema_version == version


def test_a_command_in_flight_during_finalization_takes_effect(finalized):
    state, _ = MACHINE.apply(finalized, encode_command(command(HALT), OLD))
    assert state.halt.reason == "maintenance"


@pytest.mark.parametrize(
    "refused",
    [
        command(HALT, version=2),
        command(FINALIZE, version=1),
        command(FINALIZE, version=3),
        command(FINALIZE, version=2, epoch=7),
    ],
)
def test_a_refused_command_that_older_nodes_cannot_read_leaves_no_trace(refused):
    state, result = MACHINE.apply(OLD, encode(refused))
    assert not result.accepted
    assert state == OLD


def test_a_feature_names_the_command_that_enables_it(finalized):
    require_schema(finalized.schema_version, 2, "setting a zone")
    with pytest.raises(NotFinalizedError, match=r"setting a zone needs state schema 2.*upgrade finalize"):
        require_schema(OLD.schema_version, 2, "setting a zone")
