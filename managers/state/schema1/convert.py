"""Converts commands, results and states between schema 1 and typed fields, subject by subject."""

from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import CommandPayload, Complete
from managers.state.schema1 import canary_players, job_causes, members, net_archs, refusals, training


def upgrade_command(payload: CommandPayload, state: ClusterState) -> CommandPayload:
    """What a command of version 1 means in `state`, which may have any schema."""
    payload = members.upgrade_command(payload)
    payload = job_causes.upgrade_command(payload)
    payload = net_archs.upgrade_command(payload, state)
    return training.upgrade_command(payload)


def downgrade_command(payload: CommandPayload, state: ClusterState) -> CommandPayload:  # noqa: ARG001
    """A command as version 1 encodes it; what version 1 cannot express is left in place."""
    payload = members.downgrade_command(payload)
    payload = job_causes.downgrade_command(payload)
    payload = net_archs.downgrade_command(payload)
    if isinstance(payload, Complete):  # schema 1 keeps no history of runs
        payload = payload.model_copy(update={"curve": ()})
    return training.downgrade_command(payload)


def upgrade_result(result: CommandResult) -> CommandResult:
    """A result as a voter sends it for a command of version 1, with typed fields."""
    return refusals.upgrade_result(result)


def downgrade_result(result: CommandResult) -> CommandResult:
    """A result as schema 1 encodes it."""
    return refusals.downgrade_result(result)


def upgrade_state(state: ClusterState) -> ClusterState:
    """A parsed snapshot of schema 1, with typed fields."""
    state = members.upgrade_state(state)
    state = training.upgrade_state(state)
    state = job_causes.upgrade_state(state)
    state = net_archs.upgrade_state(state)
    state = canary_players.upgrade_state(state)
    return refusals.upgrade_state(state)


def downgrade_state(state: ClusterState) -> ClusterState:
    """A state as schema 1 encodes it, with all newer fields at their defaults."""
    state = members.downgrade_state(state)
    state = training.downgrade_state(state)
    state = job_causes.downgrade_state(state)
    state = net_archs.downgrade_state(state)
    state = canary_players.downgrade_state(state)
    return refusals.downgrade_state(state)
