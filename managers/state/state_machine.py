"""The replicated state as a state machine on bytes, which is all that a consensus sees of it.

machine = StateMachine()
state, result = machine.apply(machine.initial(), encode(CommandEnvelope(client="a", sequence=1, at=now, body=...)))
"""

import re

from pydantic import ValidationError

from managers.state.cluster_state import SCHEMA, ClusterState, CommandResult, StateTransition, TransitionKind
from managers.state.commands import decode
from managers.state.migrations.earlier_formats import EarlierState
from managers.state.migrations.replay import decode_earlier_state, encode_earlier_state, replay_command
from managers.state.migrations.state_migration import migrate_state
from managers.state.reason_messages import with_refusal_text
from managers.state.reducers.apply_command import apply, refusal_result
from managers.state.refusals import RefusalCode
from ringrift_core.errors import StorageError

COMMAND_START = b'{"form":"ringrift.command/'  # no command of an earlier schema begins like this
SNAPSHOT_START = re.compile(rb'\{"form": ?"ringrift\.state/([0-9]{1,6})"')


class SchemaTooNewError(StorageError):
    """The state was written by a later release."""


class StateMachine:
    """Applies encoded commands and encodes snapshots; an invalid command is refused and never raises.

    Stored snapshots and commands may have an earlier schema. The first command in today's schema migrates the state.
    """

    def initial(self) -> ClusterState:
        """The empty state before the first command."""
        return ClusterState()

    def apply(self, state: ClusterState, body: bytes) -> tuple[ClusterState, CommandResult]:
        """Apply an encoded command; bytes that hold no valid command are refused and change nothing."""
        try:
            after, result = _decode_and_apply(state, body)
        except ValidationError as error:
            after = state
            result = refusal_result(state, RefusalCode.INVALID_COMMAND, problem=describe_first_error(error))
        return after, with_refusal_text(result)

    def dump(self, state: ClusterState) -> bytes:
        """Encode a state as a JSON snapshot."""
        return encode_earlier_state(state) if isinstance(state, EarlierState) else state.model_dump_json().encode()

    def load(self, content: bytes) -> ClusterState:
        """Decode a snapshot, to which its log can be applied; StorageError when it is invalid or too new."""
        match = SNAPSHOT_START.match(content)
        schema = 1 if match is None else int(match[1])
        if schema > SCHEMA:
            raise SchemaTooNewError(
                f"the snapshot uses state schema {schema}, but this release supports up to {SCHEMA}: upgrade RingRift "
                "on this machine and keep the data as it is"
            )
        try:
            return ClusterState.model_validate_json(content) if schema == SCHEMA else decode_earlier_state(content)
        except ValidationError as error:
            raise StorageError(f"no state: {describe_first_error(error)}") from None

    def migrate(self, state: ClusterState) -> ClusterState:
        """Return a stored state in today's schema, for a reader that applies no more of its log."""
        return migrate_state(state)


def describe_first_error(error: ValidationError) -> str:
    """Name the first invalid field of a command or snapshot, and what is wrong with it."""
    first = error.errors(include_url=False, include_input=False)[0]
    return f"{'.'.join(map(str, first['loc']))}: {first['msg']}"


def _decode_and_apply(state: ClusterState, body: bytes) -> tuple[ClusterState, CommandResult]:
    if not body.startswith(COMMAND_START):
        if isinstance(state, EarlierState):
            return replay_command(state, body)
        if not state.seq and not state.answered:  # the first command decides in which schema a log begins
            return replay_command(EarlierState(), body)

    command = decode(body)
    after, result = apply(migrate_state(state), command)
    if isinstance(state, EarlierState) and result.accepted:
        upgrade = StateTransition(what=TransitionKind.UPGRADE_FINALIZED)
        result = result.model_copy(update={"transitions": (upgrade, *result.transitions)})
    return after, result
