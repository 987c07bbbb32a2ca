"""Converts commands and states between schema 1 and typed fields, subject by subject."""

from managers.state.cluster_state import ClusterState
from managers.state.commands import CommandPayload
from managers.state.migrations.schema1 import (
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


def forget_unstored_details(state: ClusterState) -> ClusterState:
    """Drop what only a replica that has replayed the log knows, so that all replicas leave schema 1 in one state."""
    return upgrade_state(downgrade_state(state))
