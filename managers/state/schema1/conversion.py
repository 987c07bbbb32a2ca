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
    """Convert a command of version 1 to typed fields, for a state of any schema."""
    payload = guests.upgrade_command(payload)
    payload = end_causes.upgrade_command(payload)
    payload = architectures.upgrade_command(payload, state)
    return rivals.upgrade_command(payload)


def downgrade_command(payload: CommandPayload, state: ClusterState) -> CommandPayload:  # noqa: ARG001
    """Convert a command to the encoding of version 1. What that cannot express is left in place."""
    payload = guests.downgrade_command(payload)
    payload = end_causes.downgrade_command(payload)
    payload = architectures.downgrade_command(payload)
    if isinstance(payload, Complete):  # schema 1 keeps no history of runs
        payload = payload.model_copy(update={"curve": ()})
    return rivals.downgrade_command(payload)


def upgrade_result(result: CommandResult) -> CommandResult:
    """Convert a voter's result for a command of version 1 to typed fields."""
    return refusals.upgrade_result(result)


def downgrade_result(result: CommandResult) -> CommandResult:
    """Convert a result to the encoding of schema 1."""
    return refusals.downgrade_result(result)


def upgrade_state(state: ClusterState) -> ClusterState:
    """Convert a parsed snapshot of schema 1 to typed fields."""
    state = guests.upgrade_state(state)
    state = rivals.upgrade_state(state)
    state = end_causes.upgrade_state(state)
    state = architectures.upgrade_state(state)
    state = canaries.upgrade_state(state)
    return refusals.upgrade_state(state)


def downgrade_state(state: ClusterState) -> ClusterState:
    """Convert a state to the encoding of schema 1, with all newer fields at their defaults."""
    state = guests.downgrade_state(state)
    state = rivals.downgrade_state(state)
    state = end_causes.downgrade_state(state)
    state = architectures.downgrade_state(state)
    state = canaries.downgrade_state(state)
    return refusals.downgrade_state(state)
