"""Converts commands, results and states between schema 1 and typed fields, subject by subject."""

from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import CommandPayload, Complete
from managers.state.schema1 import (
    architectures,
    canaries,
    end_causes,
    guests,
    refusals,
    rivals,
)


def upgrade_command(payload: CommandPayload, state: ClusterState) -> CommandPayload:
    """What a command of version 1 means in `state`, which may have any schema."""
    payload = guests.upgrade_command(payload)
    payload = end_causes.upgrade_command(payload)
    payload = architectures.upgrade_command(payload, state)
    return rivals.upgrade_command(payload)


def downgrade_command(payload: CommandPayload, state: ClusterState) -> CommandPayload:  # noqa: ARG001
    """A command as version 1 encodes it; what version 1 cannot express is left in place."""
    payload = guests.downgrade_command(payload)
    payload = end_causes.downgrade_command(payload)
    payload = architectures.downgrade_command(payload)
    if isinstance(payload, Complete):  # schema 1 keeps no history of runs
        payload = payload.model_copy(update={"curve": ()})
    return rivals.downgrade_command(payload)


def upgrade_result(result: CommandResult) -> CommandResult:
    """A result as a voter sends it for a command of version 1, with typed fields."""
    return refusals.upgrade_result(result)


def downgrade_result(result: CommandResult) -> CommandResult:
    """A result as schema 1 encodes it."""
    return refusals.downgrade_result(result)


def upgrade_state(state: ClusterState) -> ClusterState:
    """A parsed snapshot of schema 1, with typed fields."""
    state = guests.upgrade_state(state)
    state = rivals.upgrade_state(state)
    state = end_causes.upgrade_state(state)
    state = architectures.upgrade_state(state)
    state = canaries.upgrade_state(state)
    return refusals.upgrade_state(state)


def downgrade_state(state: ClusterState) -> ClusterState:
    """A state as schema 1 encodes it, with all newer fields at their defaults."""
    state = guests.downgrade_state(state)
    state = rivals.downgrade_state(state)
    state = end_causes.downgrade_state(state)
    state = architectures.downgrade_state(state)
    state = canaries.downgrade_state(state)
    return refusals.downgrade_state(state)
