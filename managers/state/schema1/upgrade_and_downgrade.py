"""Converts commands, results and states between schema 1 and typed fields, subject by subject."""

from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import CommandPayload, Complete
from managers.state.schema1 import (
    canary_node_migration,
    guess_net_architecture,
    guest_and_token_migration,
    job_end_cause_migration,
    refusal_text_migration,
    rival_size_migration,
)


def upgrade_command(payload: CommandPayload, state: ClusterState) -> CommandPayload:
    """What a command of version 1 means in `state`, which may have any schema."""
    payload = guest_and_token_migration.upgrade_command(payload)
    payload = job_end_cause_migration.upgrade_command(payload)
    payload = guess_net_architecture.upgrade_command(payload, state)
    return rival_size_migration.upgrade_command(payload)


def downgrade_command(payload: CommandPayload, state: ClusterState) -> CommandPayload:  # noqa: ARG001
    """A command as version 1 encodes it; what version 1 cannot express is left in place."""
    payload = guest_and_token_migration.downgrade_command(payload)
    payload = job_end_cause_migration.downgrade_command(payload)
    payload = guess_net_architecture.downgrade_command(payload)
    if isinstance(payload, Complete):  # schema 1 keeps no history of runs
        payload = payload.model_copy(update={"curve": ()})
    return rival_size_migration.downgrade_command(payload)


def upgrade_result(result: CommandResult) -> CommandResult:
    """A result as a voter sends it for a command of version 1, with typed fields."""
    return refusal_text_migration.upgrade_result(result)


def downgrade_result(result: CommandResult) -> CommandResult:
    """A result as schema 1 encodes it."""
    return refusal_text_migration.downgrade_result(result)


def upgrade_state(state: ClusterState) -> ClusterState:
    """A parsed snapshot of schema 1, with typed fields."""
    state = guest_and_token_migration.upgrade_state(state)
    state = rival_size_migration.upgrade_state(state)
    state = job_end_cause_migration.upgrade_state(state)
    state = guess_net_architecture.upgrade_state(state)
    state = canary_node_migration.upgrade_state(state)
    return refusal_text_migration.upgrade_state(state)


def downgrade_state(state: ClusterState) -> ClusterState:
    """A state as schema 1 encodes it, with all newer fields at their defaults."""
    state = guest_and_token_migration.downgrade_state(state)
    state = rival_size_migration.downgrade_state(state)
    state = job_end_cause_migration.downgrade_state(state)
    state = guess_net_architecture.downgrade_state(state)
    state = canary_node_migration.downgrade_state(state)
    return refusal_text_migration.downgrade_state(state)
