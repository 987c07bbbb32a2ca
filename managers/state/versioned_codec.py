"""The boundary between the typed records that all code uses and the encoding of the cluster's schema version."""

import secrets

from pydantic import ValidationError

from managers.state.cluster_state import STATE_FORMATS, ClusterState, CommandResult
from managers.state.commands import CommandEnvelope, FinalizeUpgrade, decode, encode
from managers.state.reason_messages import with_refusal_text
from managers.state.records.tokens import GuestOrigin
from managers.state.reducers.apply_command import apply
from managers.state.schema import SCHEMA_NEWEST, require_schema, required_schema
from managers.state.schema1 import conversion as schema1
from managers.state.schema1 import guests, rivals
from managers.state.schema_header import SchemaTooNewError, read_snapshot_schema
from ringrift_core.errors import StorageError


class InvalidCommandError(ValueError):
    """Bytes that are not a command of the version that they name."""


def encode_command(command: CommandEnvelope, state: ClusterState) -> bytes:
    """Encode a command in the schema of a state; NotFinalizedError if that schema cannot express it."""
    if isinstance(command.body, FinalizeUpgrade):
        return encode(command.model_copy(update={"version": command.body.schema_version}))
    version = state.schema_version
    # Programs may pass JobManager.run_training a task of schema 1.
    payload = rivals.upgrade_command(command.body)
    payload = schema1.downgrade_command(payload, state) if version == 1 else payload
    content = encode(command.model_copy(update={"version": version, "body": payload}))
    if version < SCHEMA_NEWEST:
        require_schema(state.schema_version, required_schema(decode(content)), f"the command {payload.kind}")
    return content


def decode_command(content: bytes, state: ClusterState) -> CommandEnvelope:
    """Decode a command that is to be applied to a state; InvalidCommandError if it is invalid."""
    try:
        command = decode(content)
    except ValidationError as error:
        raise InvalidCommandError(_format_first_error(error)) from None
    # Nodes of an older release cannot parse such a command, so it must have no effect here either.
    if 1 <= command.version < SCHEMA_NEWEST:
        needed = required_schema(command)
        if needed > command.version:
            raise InvalidCommandError(f"version: it is {command.version}, but the content needs {needed}")
    if command.version == 1:
        return command.model_copy(update={"body": schema1.upgrade_command(command.body, state)})
    return command


def apply_command(state: ClusterState, command: CommandEnvelope) -> tuple[ClusterState, CommandResult]:
    """Apply a decoded command exactly as every release that supports the state's schema does."""
    return guests.apply_command(state, command) if state.schema_version == 1 else apply(state, command)


def new_guest_name(state: ClusterState, origin: GuestOrigin) -> str:
    """A random name under which the state's schema can store a guest of this origin."""
    return guests.new_guest_name(origin) if state.schema_version == 1 else f"guest.{secrets.token_hex(4)}"


def is_old_style_guest_name(node: str) -> bool:
    """Whether a name means a guest in a list of members from an earlier release, which sends no origins."""
    return guests.is_guest_name(node)


def encode_result(result: CommandResult, command: CommandEnvelope) -> CommandResult:
    """Convert a result to the version of its command, so that the sender can read it."""
    return schema1.downgrade_result(result) if command.version == 1 else result


def decode_result(result: CommandResult) -> CommandResult:
    """Convert a voter's result of any version to typed fields, and add the text of its refusal."""
    return with_refusal_text(schema1.upgrade_result(result))


def encode_state(state: ClusterState) -> bytes:
    """Encode a state as a JSON snapshot of its own schema."""
    stored = schema1.downgrade_state(state) if state.schema_version == 1 else state
    return stored.model_dump_json().encode()


def decode_state(content: bytes) -> ClusterState:
    """Decode a snapshot; StorageError if it is invalid or has an unknown schema."""
    if (schema := read_snapshot_schema(content)) > SCHEMA_NEWEST:
        raise SchemaTooNewError("the snapshot", schema)
    try:
        state = ClusterState.model_validate_json(content)
    except ValidationError as error:
        raise StorageError(f"no state: {_format_first_error(error)}") from None
    if state.form not in STATE_FORMATS:
        raise StorageError(f"a state of the form {state.form[:40]}, which this version does not read")
    return schema1.upgrade_state(state) if state.schema_version == 1 else state


def finish_schema_migration(state: ClusterState, previous_schema: int) -> ClusterState:
    """Finish the change of schema in a state that has just been finalized.

    A replica that has replayed the log knows details that a snapshot of schema 1 drops. All replicas drop them here,
    so that they begin the new schema with equal states.
    """
    return schema1.upgrade_state(schema1.downgrade_state(state)) if previous_schema == 1 else state


def _format_first_error(error: ValidationError) -> str:
    first = error.errors(include_url=False, include_input=False)[0]
    return f"{'.'.join(map(str, first['loc']))}: {first['msg']}"
