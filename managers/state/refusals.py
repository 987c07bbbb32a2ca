"""Why the state refuses a command: a code with parameters. reason_messages.py has the text for people.

The state stores each client's latest refusal, so codes and parameters are part of its format, and never change.
"""

from enum import StrEnum, auto
from typing import Self

from managers.state.records.base import Name, StateRecord, Text


class RefusalCode(StrEnum):
    """The reasons for refusing a command."""

    # any command
    INVALID_COMMAND = auto()
    UNKNOWN_VERSION = auto()
    SUPERSEDED = auto()
    STALE_EPOCH = auto()
    INTERNAL_ERROR = auto()
    NO_CHANGE = auto()
    # jobs
    QUEUE_FULL = auto()
    DUPLICATE_JOB = auto()
    GAUNTLET_NEEDS_JUDGE = auto()
    CANARY_NEEDS_CHAMPION = auto()
    GAUNTLET_NOT_RUNNING = auto()
    TRAINING_NOT_RUNNING = auto()
    EMPTY_BLOCK_RANGE = auto()
    UNKNOWN_JOB = auto()
    JOB_ENDED = auto()
    JOB_NOT_QUEUED = auto()
    JOB_NOT_LEASED = auto()
    JOB_NOT_ASSIGNED = auto()
    JOB_IN_BACKOFF = auto()
    STALE_FENCE = auto()
    WRONG_OUTCOME_KIND = auto()
    # learning
    TOO_MANY_DATA_NODES = auto()
    COUNTS_NOT_GROWN = auto()
    UNKNOWN_NET = auto()
    DUPLICATE_NET = auto()
    NET_NAME_IN_USE = auto()
    TOO_MANY_LABELS = auto()
    NET_BLOCKED = auto()
    CANDIDATE_IS_CHAMPION = auto()
    NO_CHAMPION_TO_PLAY = auto()
    CHAMPION_REPLACED = auto()
    UNEXPECTED_QUALIFICATION = auto()
    INVALID_QUALIFICATION = auto()
    CANDIDATE_TOO_WEAK = auto()
    NEWER_NET_IN_USE = auto()
    WRONG_CHAMPION = auto()
    ALREADY_CHAMPION = auto()
    GAUNTLET_NOT_PASSED = auto()
    ROLLBACK_TO_CHAMPION = auto()
    NEVER_CHAMPION = auto()
    TOO_MANY_WINS = auto()
    # experiments
    TOO_MANY_EXPERIMENTS = auto()
    EXPERIMENT_NOT_RUNNING = auto()
    WRONG_TRIAL_GAMES = auto()
    UNKNOWN_VARIANT = auto()
    # members
    TOO_MANY_MEMBERS = auto()
    NOT_A_MEMBER = auto()
    STALE_SESSION = auto()
    WRONG_SESSION = auto()
    NAME_IN_USE = auto()
    WRONG_KEY = auto()
    NODE_DRAINING = auto()
    VOTER_CANNOT_LEAVE = auto()
    NO_RAFT_ADDRESS = auto()
    # roles
    TOO_MANY_ROLES = auto()
    EMPTY_LEASE = auto()
    STALE_TERM = auto()
    ROLE_TAKEN = auto()
    ROLE_NOT_HELD = auto()
    # the cluster
    ALREADY_FOUNDED = auto()
    HALTED = auto()
    ALREADY_HALTED = auto()
    NOT_HALTED = auto()
    STALE_SETTINGS = auto()
    SETTINGS_TOO_LARGE = auto()


class CommandRefusal(StateRecord):
    """A reason code and the values that it refers to."""

    code: RefusalCode
    params: dict[Name, Text]

    @classmethod
    def from_code(cls, code: RefusalCode, /, **params: str | int) -> Self:
        """Build a refusal. Its parameters are sorted, so that their order does not affect the state's digest."""
        return cls(code=code, params={name: str(params[name]) for name in sorted(params)})


class CommandRefused(Exception):  # noqa: N818 - the response to a command, not a fault
    """Raised by a reducer for a command that the state does not allow."""

    def __init__(self, code: RefusalCode, /, **params: str | int) -> None:
        super().__init__(code)
        self.refusal = CommandRefusal.from_code(code, **params)
