"""Decides which commands a voter accepts from another node for the replicated log. Pure.

A node may send commands about itself and about jobs that it was given, under client names that begin with its own name.
Audited guests count their own games, up to a plausible rate; those of others are counted by the nodes that read them.
Trusted members may set baselines, and change the cluster-wide settings with which they restart, if those are valid.
The node that rents machines may also invite, drain and remove guests. Commands with an epoch are decisions of the
leader and are refused, as are implausible values (managers/state/field_bounds.py). These limits also hold
for a voter that proposes through another voter.
"""

from collections.abc import Callable, Mapping
from typing import Any

from managers.state import commands
from managers.state.cluster_state import ClusterState
from managers.state.commands import CommandEnvelope
from managers.state.field_bounds import OUT_OF_BOUNDS, describe_out_of_bounds
from managers.state.records.learners import SelfplayCount
from managers.state.records.members import DISTILLATION_LEADER, EXTERNAL_SYNC_LEADER, RENTER, NodeTrustOrigin
from managers.state.records.settings import ClusterSettings, SettingsChangeSource
from managers.state.records.tasks import TrainingHelperTask
from p2p.auth.refusal import Refusal
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.settings_patch import SettingsPatch, validate_patch

ROLES = {RENTER, DISTILLATION_LEADER, EXTERNAL_SYNC_LEADER}  # the roles that any trusted node may take
# A command's time may differ from the voter's clock by at most this, because the state's time never goes backward.
CLOCK_SKEW_MAX_S = 60.0
# The highest plausible rate of an audited guest: several times what eight GPUs make with the smallest net.
SAMPLES_PER_S_MAX = 500_000
COUNT_SLACK_S = 10.0  # allows for shards of the same second that are reported in two separate counts

RightCheck = Callable[[Any, str, ClusterState], bool]
_JobStep = commands.MarkJobStarted | commands.Complete | commands.Fail | commands.RequeueJob
_JobCommand = _JobStep | commands.QualifyCandidate | commands.ReportSoloTrainingTime


def _is_about_sender(payload: commands.YieldRole | commands.RevokeAdminToken, node: str, _: ClusterState) -> bool:
    return payload.node == node


def _is_about_trusted_sender(payload: commands.ReportTrustedAddress, node: str, state: ClusterState) -> bool:
    """Allow only trusted nodes to report their own address.

    A guest's private address belongs to another network, even if it lies in the trusted range.
    """
    return payload.node == node and not state.is_guest(node)


def _is_trusted_sender(_: commands.SetBaseline, node: str, state: ClusterState) -> bool:
    """Allow any trusted node to set a baseline, which changes advice and alerts but never the champion."""
    return not state.is_guest(node)


def _can_withdraw(payload: commands.SetWithdrawal, node: str, state: ClusterState) -> bool:
    """Allow any trusted node to withdraw a guest's games, because any of them may be the one that verifies them."""
    return not state.is_guest(node) and state.is_guest(payload.node)


def _can_report_data_count(payload: commands.ReportSelfplayCount, node: str, state: ClusterState) -> bool:
    return payload.node == node or (not state.is_guest(node) and state.is_known_guest(payload.node))


def _check_guest_game_count(
    payload: commands.ReportSelfplayCount, state: ClusterState, now: float, *, may_count: bool
) -> Refusal | None:
    """Return a refusal if a guest may not count its own games, or reports implausibly many.

    Counts never shrink and they size the replay window, so one absurd count would last for good.
    """
    member = state.members.get(payload.node)
    if not may_count or member is None:
        return _forbidden_refusal(f"{payload.node} is not allowed to count its own games")

    previous_count = state.learner(payload.game).data.get(payload.node, SelfplayCount())
    count = payload.count
    elapsed_s = max(0.0, count.newest_at - (previous_count.newest_at or member.joined_at)) + COUNT_SLACK_S
    growth = max(count.rows - previous_count.rows, count.games - previous_count.games)
    if count.newest_at > now + 2 * CLOCK_SKEW_MAX_S or growth > SAMPLES_PER_S_MAX * elapsed_s:
        return Refusal(OUT_OF_BOUNDS, 403, f"{payload.node} reports more games than a machine can have played by now")
    return None


def _can_take_role(payload: commands.TakeRole, node: str, state: ClusterState) -> bool:
    """Allow a trusted node to take one of ROLES for itself, without a term.

    Guests must not control spending or storage. A command with a term would override another node's lease.
    """
    return payload.role in ROLES and payload.node == node and not payload.term and not state.is_guest(node)


def _holds_renter_role(_: commands.CommandPayload, node: str, state: ClusterState) -> bool:
    role = state.roles.get(RENTER)
    return role is not None and role.node == node and role.until > state.now


def _is_renter_acting_on_guest(payload: commands.Drain | commands.RemoveMember, node: str, state: ClusterState) -> bool:
    return _holds_renter_role(payload, node, state) and state.is_known_guest(payload.node)


def _can_remove_node(payload: commands.RemoveMember, node: str, state: ClusterState) -> bool:
    return payload.node == node or _is_renter_acting_on_guest(payload, node, state)


def _is_own_join(payload: commands.Join, node: str, state: ClusterState) -> bool:
    """Allow a node to join as itself, with its true origin.

    The origin matters because a guest that is removed before its `join` is applied gets the origin that it claims.
    """
    origin = NodeTrustOrigin.INVITED if state.is_guest(node) else NodeTrustOrigin.OWN
    return payload.node == node and payload.origin is origin


def _is_job_assignee(payload: _JobCommand, node: str, state: ClusterState) -> bool:
    job = state.jobs.get(payload.job)
    return job is not None and job.node == node


def _is_own_restart_settings(payload: commands.ChangeSettings, node: str, state: ClusterState) -> bool:
    """Allow a trusted node to write the settings with which it restarts. The leader writes all other changes."""
    is_restart = payload.source is SettingsChangeSource.RESTART and payload.by == node
    return is_restart and state.settings is not None and not state.is_guest(node)


def _check_settings_change(payload: commands.ChangeSettings, settings: ClusterSettings) -> Refusal | None:
    if payload.expected > settings.revision:  # it could apply to values that were not validated with it
        return _forbidden_refusal(f"the settings have no revision {payload.expected}")
    try:
        validate_patch(settings.values, SettingsPatch(payload.values, payload.unset))
    except ConfigError as error:
        return Refusal(OUT_OF_BOUNDS, 403, f"invalid settings: {error}")
    return None


def _can_fail_job(payload: commands.Fail, node: str, state: ClusterState) -> bool:
    """Allow a job's node to fail it, and the node of a training run to fail the run's helpers.

    Only the node of the run can tell that a helper is late or sends bad changes.
    """
    job = state.jobs.active.get(payload.job)
    run = state.jobs.active.get(job.task.run) if job is not None and isinstance(job.task, TrainingHelperTask) else None
    return _is_job_assignee(payload, node, state) or (run is not None and run.node == node)


RIGHTS: Mapping[type, RightCheck] = {
    commands.Join: _is_own_join,
    commands.ReportTrustedAddress: _is_about_trusted_sender,
    commands.SetBaseline: _is_trusted_sender,
    commands.RequestFinalTests: _is_trusted_sender,
    commands.SetWithdrawal: _can_withdraw,
    commands.Invite: _holds_renter_role,
    commands.SetRentalEnd: _holds_renter_role,
    commands.SetRentalPauses: _holds_renter_role,
    commands.RevokeAdminToken: _is_about_sender,
    commands.RemoveMember: _can_remove_node,
    commands.Drain: _is_renter_acting_on_guest,
    commands.TakeRole: _can_take_role,
    commands.ReportSelfplayCount: _can_report_data_count,
    commands.YieldRole: _is_about_sender,
    commands.MarkJobStarted: _is_job_assignee,
    commands.Complete: _is_job_assignee,
    commands.Fail: _can_fail_job,
    commands.ReportSoloTrainingTime: _is_job_assignee,
    commands.RequeueJob: _is_job_assignee,
    commands.QualifyCandidate: _is_job_assignee,
    commands.ChangeSettings: _is_own_restart_settings,
}


def authorize_command(
    command: CommandEnvelope, node: str, state: ClusterState, *, clock: float, wall: float, may_count: bool = False
) -> Refusal | None:
    """Return why a node may not add a command to the log, or None if it may.

    `clock` is the time that the voter would give its own commands, and `wall` is the time of its machine, both in unix
    seconds. `may_count` says that the node is an audited guest.
    """
    kind = command.body.kind
    if not command.client.startswith(f"{node}/"):
        return _forbidden_refusal(f"{node} may not act as {command.client[:100]}")
    last_answered = state.answered.get(command.client)
    if last_answered is not None and command.sequence <= last_answered.sequence:
        return None  # a repeated command changes nothing; the node only lacks the result

    # The node must have the right to send this command.
    if command.epoch is not None:
        return _forbidden_refusal(f"the command {kind} specifies an epoch, which only the leader may do")
    has_right = RIGHTS.get(type(command.body))
    if has_right is None:
        return _forbidden_refusal(f"{node} is not allowed to send the command {kind}")
    if not has_right(command.body, node, state):
        return _forbidden_refusal(f"the command {kind} concerns another node, or a job that is not assigned to {node}")

    # The command's values must be plausible.
    if excess := describe_out_of_bounds(command):
        return Refusal(OUT_OF_BOUNDS, 403, f"{excess}, which is implausible")
    refusal = None
    if isinstance(command.body, commands.ReportSelfplayCount) and state.is_guest(node):
        refusal = _check_guest_game_count(command.body, state, clock, may_count=may_count)
    elif isinstance(command.body, commands.ChangeSettings):
        refusal = _check_settings_change(command.body, state.settings or ClusterSettings())
    if refusal is not None:
        return refusal

    # The cluster's time may be ahead for good. A sender that has the right time is not refused for that.
    skew_s = command.at - clock
    if skew_s > CLOCK_SKEW_MAX_S or command.at < min(clock, wall) - CLOCK_SKEW_MAX_S:
        text = f"the clock on {node} is off by {skew_s:+.0f} s; correct that clock or the voters' clocks"
        return Refusal("clock_off", 409, text, {"server_time": wall})
    return None


def _forbidden_refusal(message: str) -> Refusal:
    return Refusal("not_allowed", 403, message)
