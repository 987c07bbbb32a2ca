"""The whole replicated state, and a command's result with the transitions that it causes."""

from enum import StrEnum
from typing import Literal

from pydantic import Field

from managers.state.records.base import ClusterId, Count, Game, Name, StateRecord, Text, Time, optional_field
from managers.state.records.experiments import Experiment
from managers.state.records.jobs import JobTable
from managers.state.records.learners import Learner
from managers.state.records.members import LEADER, Halt, Member, NodeTrustOrigin, RoleLease
from managers.state.records.settings import ClusterSettings
from managers.state.records.tokens import AdminTokenRecord, GuestInvitation, ViewToken
from managers.state.records.withdrawals import WithdrawalRecord
from managers.state.refusals import CommandRefusal

SCHEMA = 5  # the version of snapshots and commands (docs/formats/versions.md)
SEARCH_VERSION = 2  # of gauntlets and canaries
SMALL_CLUSTER_MAX = 12  # up to this many nodes, all read each other's lists of files


class TransitionKind(StrEnum):
    """The kinds of transitions."""

    JOB_QUEUED = "job_queued"
    JOB_LEASED = "job_leased"
    JOB_STARTED = "job_started"
    JOB_MEASURED = "job_measured"  # a training run has reported its pace
    JOB_SUCCEEDED = "job_succeeded"
    JOB_FAILED = "job_failed"  # permanently
    JOB_RETRIED = "job_retried"  # an attempt failed, the job is queued again
    JOB_RELEASED = "job_released"
    JOB_CANCELLED = "job_cancelled"
    JOB_LOST = "job_lost"  # its node was lost; the job is queued again, or given up
    DATA_COUNTED = "data_counted"
    CANDIDATE_ADDED = "candidate_added"
    CURRENT_CHANGED = "current_changed"
    CHAMPION_PROMOTED = "champion_promoted"
    CHAMPION_ROLLED_BACK = "champion_rolled_back"
    ROLLBACKS_HELD = "rollbacks_held"
    HALTED = "halted"
    RESUMED = "resumed"
    SETTINGS_CHANGED = "settings_changed"
    MEMBER_JOINED = "member_joined"
    MEMBER_CHANGED = "member_changed"
    MEMBER_LEFT = "member_left"
    ROLE_CHANGED = "role_changed"
    VOTERS_CHANGED = "voters_changed"
    UPGRADE_FINALIZED = "upgrade_finalized"


class StateTransition(StateRecord):
    """One change that a command made; its details are in the state after the command."""

    what: TransitionKind
    job: Name | None = None
    game: Name | None = None
    node: Name | None = None


class CommandResult(StateRecord):
    """The result of applying a command."""

    accepted: bool
    seq: Count  # the state's seq after the command
    reason: Text = ""  # why it was refused, for people; the state stores only `refusal`
    refusal: CommandRefusal | None = optional_field(None)  # None too if rejected before reaching the log
    job: Name | None = None  # the job that it queued
    transitions: tuple[StateTransition, ...] = ()


class ClientLastResult(StateRecord):
    """The latest command of a client and its result."""

    sequence: Count
    result: CommandResult  # without transitions, so that a repeated command does not report them again


class ClusterState(StateRecord):
    """The replicated state: the same on every node that has applied the same commands."""

    form: str = f"ringrift.state/{SCHEMA}"
    seq: Count = 0  # number of accepted commands; fences, epochs and reigns are values of it
    cluster_id: ClusterId | Literal[""] = ""  # "": not assigned yet
    now: Time = 0.0  # the latest time that an accepted command carried
    jobs: JobTable = JobTable()
    learners: dict[str, Learner] = Field(default_factory=dict)  # by config key
    members: dict[str, Member] = Field(default_factory=dict)
    roles: dict[str, RoleLease] = Field(default_factory=dict)
    voters: tuple[Name, ...] = ()  # members that should vote in the consensus; none in a cluster of one
    halt: Halt | None = None
    settings: ClusterSettings | None = optional_field(None)  # None: not seeded, so each node uses its own
    # The latest result of each client, to recognize retries.
    answered: dict[str, ClientLastResult] = Field(default_factory=dict)
    invitations: dict[str, GuestInvitation] = optional_field({})
    view_tokens: dict[str, ViewToken] = optional_field({})
    admin_token: AdminTokenRecord | None = optional_field(None)
    # The origins of former members whose games are still counted.
    former_members: dict[str, NodeTrustOrigin] = optional_field({})
    removed_nodes: tuple[Name, ...] = optional_field(())  # own nodes that a person has removed; they do not return
    experiments: dict[int, Experiment] = optional_field({})  # by number, oldest first
    withdrawals: dict[str, WithdrawalRecord] = optional_field({})  # by guest
    # When the cluster last rented a machine. A rental ledger that was written before then is incomplete.
    last_rental_at: Time | None = optional_field(None)
    # When a machine was last ordered while the cluster had none. The gains of a rental are measured from here.
    rental_began_at: Time = optional_field(0.0)
    rental_ends_at: Time = optional_field(0.0)  # when its budget will be spent; 0: no end is in sight
    # Nets that were trained before this time are tested, however little they have learned.
    final_tests_at: Time = optional_field(0.0)
    # Configurations that rented machines do not play, because their Elo has stopped rising. Other machines still play
    # them.
    rental_paused_games: tuple[Game, ...] = optional_field(())

    @property
    def search_version(self) -> int:
        """The version of the search with which nets are evaluated."""
        return SEARCH_VERSION

    @property
    def working_cores(self) -> int:
        """The cores of all members that take jobs."""
        return sum(member.cores for member in self.members.values() if member.is_real and not member.draining)

    @property
    def working_gpus(self) -> int:
        """The GPUs of the members that take jobs."""
        return sum(member.gpus for member in self.members.values() if member.is_real and not member.draining)

    def learner(self, game: str) -> Learner:
        """The learning state of a configuration; an empty one if there is none yet."""
        return self.learners.get(game) or Learner(game=game)

    def find_node(self, node: str) -> Member | GuestInvitation | None:
        """The record of a node that may sign calls: a member, or a guest that has yet to join."""
        return self.members.get(node) or self.invitations.get(node)

    def origin(self, node: str, default: NodeTrustOrigin = NodeTrustOrigin.INVITED) -> NodeTrustOrigin:
        """The origin of a present, future or former member; by default an unknown node is trusted least."""
        record = self.find_node(node)
        return self.former_members.get(node, default) if record is None else record.origin

    def is_guest(self, node: str) -> bool:
        """Whether a node must be treated as a guest. This includes unknown nodes."""
        return self.origin(node) is not NodeTrustOrigin.OWN

    def is_known_guest(self, node: str) -> bool:
        """Whether a node is recorded as a guest; not for deciding whether to trust it."""
        return self.origin(node, default=NodeTrustOrigin.OWN) is not NodeTrustOrigin.OWN

    def is_rented(self, node: str) -> bool:
        """Whether the cluster pays, or paid, for a node."""
        return self.origin(node) is NodeTrustOrigin.RENTED

    def guest_origins(self, game: str) -> set[NodeTrustOrigin]:
        """The origins of all present guests, and of former ones that have played a configuration."""
        former_origins = (self.former_members.get(node, NodeTrustOrigin.OWN) for node in self.learner(game).data)
        return {*(member.origin for member in self.members.values()), *former_origins} - {NodeTrustOrigin.OWN}

    @property
    def member_and_token_count(self) -> int:
        """The number of members, invitations and view tokens, which share one limit."""
        return len(self.members) + len(self.invitations) + len(self.view_tokens)

    @property
    def schema_version(self) -> int:
        """The version of the state's format, as the status reports it."""
        return int(self.form.rpartition("/")[2])

    @property
    def epoch(self) -> int:
        """The seq at which the present leadership began; 0 before the first."""
        leadership = self.roles.get(LEADER)
        return 0 if leadership is None else leadership.seq

    @property
    def running_since(self) -> float:
        """When the leader's node started; 0 without one. Before then, the whole cluster may have been switched off."""
        leadership = self.roles.get(LEADER)
        leader = None if leadership is None else self.members.get(leadership.node)
        return 0.0 if leader is None else leader.joined_at

    @property
    def acting_voters(self) -> tuple[str, ...]:
        """The voters; in a cluster without a list of them, the leader alone."""
        leadership = self.roles.get(LEADER)
        return self.voters or (() if leadership is None else (leadership.node,))


def is_large_cluster(state: ClusterState) -> bool:
    """Whether the cluster has more than SMALL_CLUSTER_MAX nodes, silent ones included."""
    return len(state.members) > SMALL_CLUSTER_MAX
