"""The replicated state as a state machine on bytes, which is all that a consensus sees of it.

machine = StateMachine()
state, result = machine.apply(machine.initial(), encode(CommandEnvelope(client="a", sequence=1, at=now, body=...)))
"""

from managers.state.cluster_state import ClusterState, CommandResult, snapshot_format_name
from managers.state.reason_messages import with_refusal_text
from managers.state.reducers.apply_command import refusal_result
from managers.state.refusals import RefusalCode
from managers.state.versioned_codec import (
    InvalidCommandError,
    apply_command,
    decode_command,
    decode_state,
    encode_state,
    finish_schema_migration,
)


class StateMachine:
    """Applies encoded commands and encodes snapshots; an invalid command is refused and never raises."""

    def initial(self) -> ClusterState:
        """The empty state before the first command; every log begins in schema 1."""
        return ClusterState(form=snapshot_format_name(1))

    def apply(self, state: ClusterState, body: bytes) -> tuple[ClusterState, CommandResult]:
        """Apply an encoded command; bytes that hold no valid command are refused and change nothing."""
        try:
            command = decode_command(body, state)
        except InvalidCommandError as error:
            return state, with_refusal_text(refusal_result(state, RefusalCode.INVALID_COMMAND, problem=str(error)))
        after, result = apply_command(state, command)
        if after.schema_version != state.schema_version:
            after = finish_schema_migration(after, state.schema_version)
        return after, with_refusal_text(result)

    def dump(self, state: ClusterState) -> bytes:
        """Encode a state as a JSON snapshot."""
        return encode_state(state)

    def load(self, content: bytes) -> ClusterState:
        """Decode a snapshot; StorageError when it is invalid or has an unknown schema."""
        return decode_state(content)
