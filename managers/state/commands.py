"""The commands that change the replicated state, as records and as bytes.

A command carries the name of its client and that client's sequence number, so that a retry is recognised, and the
time on the proposer's clock.
"""

from typing import Annotated, Literal

from pydantic import Field, TypeAdapter

from managers.state.records.adopted_nets import BundledNet
from managers.state.records.base import (
    Address,
    ClusterId,
    Count,
    Digest,
    Game,
    IpAddress,
    Name,
    PublicKey,
    StateRecord,
    Stem,
    Text,
    Time,
    optional_field,
)
from managers.state.records.experiments import ExperimentPlan, ExperimentStatus
from managers.state.records.jobs import ReportedCause, SoloTrainingTime
from managers.state.records.learners import SelfplayCount, UserEloBaseline
from managers.state.records.members import NodeTrustOrigin
from managers.state.records.net_labels import NetName, NetNote
from managers.state.records.run_history import LossCurve
from managers.state.records.settings import KEYS_MAX, SettingKey, SettingsChangeSource, SettingValues
from managers.state.records.tasks import GauntletOptions, JobOutcome, Task
from managers.state.records.tokens import Expiry, GuestName, GuestOrigin, TokenDigest
from managers.state.records.withdrawals import WithdrawalRecord
from ringrift_core.config.field_types import NetSize
from ringrift_core.config.settings_sections import SyncStrategyName
from ringrift_core.game.config_key import CONFIG_KEYS

AT_MAX = 1e11  # unix seconds; deadlines are computed from it and must still fit a `Time` (below 1e12)


class Enqueue(StateRecord):
    """Put a new job into the queue."""

    kind: Literal["enqueue"] = "enqueue"
    task: Task
    priority: Annotated[int, Field(ge=0, le=1000)]
    cores: Annotated[int, Field(ge=1, le=1024)] = 1
    attempts_max: Annotated[int, Field(ge=1, le=100)] = 3
    pinned_node: Name | None = optional_field(None)
    gpus: Annotated[int, Field(ge=0, le=1)] = optional_field(0)  # 1: selfplay that is meant for a GPU


class Assign(StateRecord):
    """Lease a job to a node."""

    kind: Literal["assign"] = "assign"
    job: Name
    node: Name
    session: Count
    gpus: Count = optional_field(0)  # how many of the node's GPUs the job gets for itself


class MarkJobStarted(StateRecord):
    """Report that the node has started the job."""

    kind: Literal["start"] = "start"
    job: Name
    fence: Count


class ReportSoloTrainingTime(StateRecord):
    """Report how long a training run would take without helpers."""

    kind: Literal["report_pace"] = "report_pace"
    job: Name
    fence: Count
    pace: SoloTrainingTime


class Complete(StateRecord):
    """Report that the job has succeeded and that all its results are stored."""

    kind: Literal["complete"] = "complete"
    job: Name
    fence: Count
    outcome: JobOutcome
    # A run's losses; they are kept out of the outcome, which the state stores for thousands of jobs.
    curve: LossCurve = optional_field(())


class Fail(StateRecord):
    """Report that the job has failed. `retry_after_s` is None if another attempt would not help."""

    kind: Literal["fail"] = "fail"
    job: Name
    fence: Count
    reason: Text
    retry_after_s: Annotated[float, Field(ge=0, le=1e6)] | None = 5.0
    cause: ReportedCause | None = optional_field(None)
    # If a run failed for lack of games, the games that it could read.
    available: SelfplayCount | None = optional_field(None)


class RequeueJob(StateRecord):
    """Return the job to the queue without counting a failed attempt."""

    kind: Literal["release"] = "release"
    job: Name
    fence: Count
    reason: Text
    cause: ReportedCause | None = optional_field(None)


class Cancel(StateRecord):
    """End a job that is no longer wanted."""

    kind: Literal["cancel"] = "cancel"
    job: Name
    reason: Text


class InitClusterId(StateRecord):
    """Give the cluster its id, which never changes afterwards."""

    kind: Literal["found"] = "found"
    cluster_id: ClusterId


class Join(StateRecord):
    """Add a node, or begin a new session of a member; its earlier sessions lose the jobs leased to them."""

    kind: Literal["join"] = "join"
    node: Name
    session: Annotated[int, Field(ge=1, lt=1 << 62)]
    cores: Count
    gpus: Count = 0
    memory_bytes: Count = 0
    public_key: PublicKey = ""
    addresses: Annotated[tuple[Address, ...], Field(max_length=8)] = ()
    raft_address: Address | Literal[""] = ""
    spot: bool = False
    protocol: Count = 0
    rules: Name | Literal[""] = ""
    origin: NodeTrustOrigin = optional_field(NodeTrustOrigin.OWN)  # ignored for members and invited nodes


class ReportTrustedAddress(StateRecord):
    """Report a member's address in `training.trusted_network`, and the GPUs that it would train with there."""

    kind: Literal["report_network"] = "report_network"
    node: Name
    session: Count
    address: IpAddress
    gpu_model: Name | Literal[""] = ""


class Invite(StateRecord):
    """Let one guest join with a key."""

    kind: Literal["invite"] = "invite"
    node: GuestName
    origin: GuestOrigin
    public_key: PublicKey
    expires_at: Expiry
    begins_rental: bool = optional_field(default=False)  # for the first machine of a rental; gains count from it


class SetWithdrawal(StateRecord):
    """Withdraw the games and results of a guest, or reinstate them."""

    kind: Literal["set_withdrawal"] = "set_withdrawal"
    node: GuestName
    withdrawal: WithdrawalRecord


class SetRentalPauses(StateRecord):
    """Name the games that rented machines should not play."""

    kind: Literal["set_rental_pauses"] = "set_rental_pauses"
    games: Annotated[tuple[Game, ...], Field(max_length=len(CONFIG_KEYS))]


class SetRentalEnd(StateRecord):
    """Announce when the budget of the rental will be spent; 0 if no end is in sight."""

    kind: Literal["set_rental_end"] = "set_rental_end"
    at: Time


class RequestFinalTests(StateRecord):
    """Have the newest nets tested now, because a rental or a timed run is about to end."""

    kind: Literal["request_final_tests"] = "request_final_tests"


class AddViewToken(StateRecord):
    """Add a read-only token."""

    kind: Literal["add_view_token"] = "add_view_token"
    name: GuestName
    digest: TokenDigest
    expires_at: Expiry


class SetAdminToken(StateRecord):
    """Make a node's admin token that of the cluster."""

    kind: Literal["set_admin_token"] = "set_admin_token"
    digest: TokenDigest
    node: Name
    session: Count


class RevokeAdminToken(StateRecord):
    """Stop accepting the admin token that a node has set."""

    kind: Literal["revoke_admin_token"] = "revoke_admin_token"
    digest: TokenDigest
    node: Name
    session: Count


class ExpireLeases(StateRecord):
    """Take all jobs from a node that has not renewed its lease."""

    kind: Literal["expire"] = "expire"
    node: Name
    session: Count


class Drain(StateRecord):
    """Stop or resume assigning new jobs to a node."""

    kind: Literal["drain"] = "drain"
    node: Name
    draining: bool = True


class RemoveMember(StateRecord):
    """Remove a member, an invitation or a view token."""

    kind: Literal["leave"] = "leave"
    node: Name
    is_final: bool = optional_field(default=False)  # a person has removed it, so it must not return by itself


class TakeRole(StateRecord):
    """Claim a role, or renew the lease on it."""

    kind: Literal["take_role"] = "take_role"
    role: Name
    node: Name
    session: Count
    lease_s: Annotated[float, Field(gt=0, le=86_400)]
    term: Count = 0  # the election term that the node won; it overrides leases from earlier terms


class YieldRole(StateRecord):
    """Give up a role."""

    kind: Literal["yield_role"] = "yield_role"
    role: Name
    node: Name
    session: Count


class SetVoters(StateRecord):
    """Set which members should vote in the consensus. The list is empty in a cluster of one."""

    kind: Literal["set_voters"] = "set_voters"
    voters: Annotated[tuple[Name, ...], Field(max_length=7)]


class ReportSelfplayCount(StateRecord):
    """Report how much selfplay data of a configuration a node has ever had."""

    kind: Literal["count_data"] = "count_data"
    game: Game
    node: Name
    count: SelfplayCount


class QualifyCandidate(StateRecord):
    """Report the first games of a gauntlet against the champion, so that the candidate may become the current net."""

    kind: Literal["qualify"] = "qualify"
    job: Name
    fence: Count
    games: Annotated[int, Field(ge=1)]
    wins: Count


class QueueGauntlet(StateRecord):
    """Queue a gauntlet for a known net, such as one whose first gauntlet was given up or met a former champion."""

    kind: Literal["judge"] = "judge"
    game: Game
    candidate: Digest
    seed: Annotated[int, Field(ge=0, lt=1 << 62)]
    form: GauntletOptions  # the gate's game counts and required win rates


class AddNet(StateRecord):
    """Add a net that a person supplies."""

    kind: Literal["add_net"] = "add_net"
    game: Game
    sha256: Digest
    size_bytes: Annotated[int, Field(ge=1)]
    version: Count
    parent: Digest | None
    evaluations: Count = 0
    samples_total: Count = 0
    arch: NetSize = optional_field("nano")  # as its checkpoint names it


class LabelNet(StateRecord):
    """Set the name and the note of a net; None leaves one unchanged."""

    kind: Literal["label_net"] = "label_net"
    game: Game
    sha256: Digest
    name: NetName | None = None
    note: NetNote | None = None


class Promote(StateRecord):
    """Make a candidate champion in place of `expected`."""

    kind: Literal["promote"] = "promote"
    game: Game
    candidate: Digest
    expected: Digest | None
    how: Literal["gate", "manual"]
    evidence: Stem | None = None
    reason: Text
    restarts_training: bool = optional_field(default=False)  # selfplay and training continue from this net
    bundled: BundledNet | None = optional_field(None)  # set for the bundled net; implies `restarts_training`
    is_automatic: bool = optional_field(default=False)  # as in Reign


class RollBack(StateRecord):
    """Make a former champion champion again in place of `expected`."""

    kind: Literal["roll_back"] = "roll_back"
    game: Game
    expected: Digest
    to: Digest
    trigger: Literal["manual", "auto_elo", "auto_error"]
    reason: Text
    metrics: dict[Name, float | None] = Field(default_factory=dict)


class SuspendAutoRollbacks(StateRecord):
    """Suspend automatic rollbacks until a person has reviewed them; an empty reason resumes them."""

    kind: Literal["hold_rollbacks"] = "hold_rollbacks"
    game: Game
    reason: Text


class SetSyncStrategy(StateRecord):
    """Select the sync strategy of one net, which need not be known yet."""

    kind: Literal["set_sync_strategy"] = "set_sync_strategy"
    game: Game
    sha256: Digest
    strategy: SyncStrategyName


class SetBaseline(StateRecord):
    """Record the baseline that a user has given for a net."""

    kind: Literal["set_baseline"] = "set_baseline"
    game: Game
    sha256: Digest
    baseline: UserEloBaseline


class HaltAll(StateRecord):
    """Stop all jobs and assign no new ones."""

    kind: Literal["halt"] = "halt"
    by: Name
    reason: Text


class ResumeAll(StateRecord):
    """End the halt."""

    kind: Literal["resume"] = "resume"
    by: Name


class ChangeSettings(StateRecord):
    """Set and unset cluster-wide settings, if their revision is still `expected`; 0 seeds them."""

    kind: Literal["change_settings"] = "change_settings"
    expected: Annotated[int, Field(ge=0, lt=1 << 40)]
    values: SettingValues
    unset: Annotated[tuple[SettingKey, ...], Field(max_length=KEYS_MAX)] = ()
    by: Name
    source: SettingsChangeSource
    reason: Text = ""


class StartExperiment(StateRecord):
    """Add an experiment."""

    kind: Literal["start_experiment"] = "start_experiment"
    plan: ExperimentPlan


class ReportExperimentSlots(StateRecord):
    """Report how many slots an experiment is using now, and how many the cluster has."""

    kind: Literal["meter_experiment"] = "meter_experiment"
    experiment: Count
    busy: Count
    slots: Count


class DiscardNodeTrials(StateRecord):
    """Forget the results that a node has reported for an experiment, so that those trials run again."""

    kind: Literal["discard_trials"] = "discard_trials"
    experiment: Count
    node: Name


class EndExperiment(StateRecord):
    """End an experiment and cancel its jobs."""

    kind: Literal["end_experiment"] = "end_experiment"
    experiment: Count
    status: Literal[ExperimentStatus.FINISHED, ExperimentStatus.CANCELLED, ExperimentStatus.FAILED]
    reason: Text = ""


class AdoptVariant(StateRecord):
    """Change the settings to those of a variant, and record that with its experiment."""

    kind: Literal["adopt_variant"] = "adopt_variant"
    experiment: Count
    variant: Count
    change: ChangeSettings


CommandPayload = Annotated[
    Enqueue | Assign | MarkJobStarted | Complete | Fail | RequeueJob | Cancel | InitClusterId | Join | ExpireLeases
    | Drain | RemoveMember | ReportSoloTrainingTime | Invite | AddViewToken | SetAdminToken
    | RevokeAdminToken | ReportTrustedAddress | SetSyncStrategy | StartExperiment | ReportExperimentSlots
    | DiscardNodeTrials | EndExperiment | AdoptVariant | TakeRole | YieldRole | SetVoters | ReportSelfplayCount
    | QualifyCandidate | QueueGauntlet | AddNet | Promote | RollBack | SuspendAutoRollbacks | HaltAll | ResumeAll
    | ChangeSettings | SetBaseline | LabelNet | SetWithdrawal | SetRentalPauses | SetRentalEnd
    | RequestFinalTests,
    Field(discriminator="kind"),
]  # fmt: skip


class CommandEnvelope(StateRecord):
    """A command with its client, sequence number and time."""

    form: Literal["ringrift.command/5"] = "ringrift.command/5"
    client: Name
    sequence: Annotated[int, Field(ge=1, lt=1 << 62)]
    at: Annotated[Time, Field(lt=AT_MAX)]
    epoch: Count | None = None  # the leadership that decided this command, which is refused in any other epoch
    body: CommandPayload


_COMMAND = TypeAdapter(CommandEnvelope)


def encode(command: CommandEnvelope) -> bytes:
    """Encode a command as JSON."""
    return command.model_dump_json().encode()


def decode(content: bytes) -> CommandEnvelope:
    """Decode a command. Invalid bytes raise pydantic's ValidationError, which is a ValueError."""
    return _COMMAND.validate_json(content)
