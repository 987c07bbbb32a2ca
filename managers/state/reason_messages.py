"""The text that people read for each reason code. The state stores none of it, so any release may reword it."""

from collections import defaultdict
from collections.abc import Mapping

from managers.state.cluster_state import CommandResult
from managers.state.records.base import truncate
from managers.state.records.jobs import Job, JobEndCause
from managers.state.records.learners import NetRecord
from managers.state.refusals import RefusalCode

REFUSALS: Mapping[RefusalCode, str] = {
    # any command
    RefusalCode.INVALID_COMMAND: "invalid command: {problem}",
    RefusalCode.UNKNOWN_VERSION: "commands of version {version} are not known here",
    RefusalCode.SUPERSEDED: "{client} has already sent the later command {sequence}",
    RefusalCode.STALE_EPOCH: "decided in epoch {given}, but the current epoch is {current}",
    RefusalCode.INTERNAL_ERROR: "internal error: see logs/coordination.log",
    RefusalCode.NO_CHANGE: "nothing would change",
    # jobs
    RefusalCode.QUEUE_FULL: "{limit} jobs are already waiting or running",
    RefusalCode.DUPLICATE_JOB: "job {job} is already doing this",
    RefusalCode.GAUNTLET_NEEDS_JUDGE: "a gauntlet is queued by `judge`, which counts the candidate",
    RefusalCode.CANARY_NEEDS_CHAMPION: "a canary job can only test the champion",
    RefusalCode.GAUNTLET_NOT_RUNNING: "{job} is not a gauntlet in progress",
    RefusalCode.TRAINING_NOT_RUNNING: "{job} is not a training run that can use other machines now",
    RefusalCode.EMPTY_BLOCK_RANGE: "the range of blocks from {first} to {last} is empty",
    RefusalCode.UNKNOWN_JOB: "unknown job {job}",
    RefusalCode.JOB_ENDED: "{job} has ended: {status}",
    RefusalCode.JOB_NOT_QUEUED: "{job} is {status}, not queued",
    RefusalCode.JOB_NOT_LEASED: "{job} is {status}, not leased",
    RefusalCode.JOB_NOT_ASSIGNED: "{job} is {status}, assigned to nobody",
    RefusalCode.JOB_IN_BACKOFF: "{job} must wait {seconds} s before its next attempt",
    RefusalCode.STALE_FENCE: "{job} was reassigned: fence {current}, not {given}",
    RefusalCode.WRONG_OUTCOME_KIND: "{job} is a {kind} job; that is the outcome of a {given} job",
    # learning
    RefusalCode.TOO_MANY_DATA_NODES: "the games of at most {limit} nodes can be counted",
    RefusalCode.COUNTS_NOT_GROWN: "the counts have not grown",
    RefusalCode.UNKNOWN_NET: "no net of {game} has the digest {net}",
    RefusalCode.DUPLICATE_NET: "the net {net} is already known",
    RefusalCode.NET_NAME_IN_USE: "the net {net} is already named {name}; use another name",
    RefusalCode.TOO_MANY_LABELS: "{limit} nets of {game} already have a name or a note; remove some of them first",
    RefusalCode.NET_BLOCKED: "{net} is blocked: {reason}",
    RefusalCode.CANDIDATE_IS_CHAMPION: "{net} is the champion: it is not judged against itself",
    RefusalCode.NO_CHAMPION_TO_PLAY: "{job} has no champion to play against",
    RefusalCode.CHAMPION_REPLACED: "the champion that it played has been replaced",
    RefusalCode.UNEXPECTED_QUALIFICATION: "invalid result: {wins} of {games} games won; expected none",
    RefusalCode.INVALID_QUALIFICATION: "invalid result: {wins} of {games} games won; expected {minimum} games at least",
    RefusalCode.CANDIDATE_TOO_WEAK: (
        "won {wins} of {games} games against the champion: too weak to be used for selfplay"
    ),
    RefusalCode.NEWER_NET_IN_USE: "selfplay already uses a newer net",
    RefusalCode.WRONG_CHAMPION: "the champion is {current}, not {given}",
    RefusalCode.ALREADY_CHAMPION: "{net} is already champion",
    RefusalCode.GAUNTLET_NOT_PASSED: "{net} has not passed a gauntlet against {champion}",
    RefusalCode.ROLLBACK_TO_CHAMPION: "cannot roll back to the current champion",
    RefusalCode.NEVER_CHAMPION: "{net} was never champion",
    RefusalCode.TOO_MANY_WINS: "nobody wins more than {limit} games of a block of {game}",
    # members
    RefusalCode.TOO_MANY_MEMBERS: "the cluster already has the maximum of {limit} members",
    RefusalCode.NOT_A_MEMBER: "{node} is not a member of the cluster",
    RefusalCode.STALE_SESSION: "{node} has begun session {current}; {given} is not newer",
    RefusalCode.WRONG_SESSION: "{node} is in session {current}, not {given}",
    RefusalCode.NAME_IN_USE: "the name {name} is already in use",
    RefusalCode.WRONG_KEY: (
        "the folder of {node} has another key: restore its identity/node.key from a copy, or use another folder under"
        " another name; {node} is the node with the key {key}"
    ),
    RefusalCode.NODE_DRAINING: "{node} is draining",
    RefusalCode.VOTER_CANNOT_LEAVE: "{node} is a voter; another one must take its place first",
    RefusalCode.NO_RAFT_ADDRESS: "{node} cannot be a voter: it has no Raft address",
    # roles
    RefusalCode.TOO_MANY_ROLES: "the cluster already has the maximum of {limit} roles",
    RefusalCode.EMPTY_LEASE: "a lease must end after it begins",
    RefusalCode.STALE_TERM: "{node} holds {role} in term {current}; {given} is over",
    RefusalCode.ROLE_TAKEN: "{node} holds {role} for another {seconds} s",
    RefusalCode.ROLE_NOT_HELD: "{node} does not hold {role}",
    # the cluster
    RefusalCode.ALREADY_FOUNDED: "the cluster already has the id {cluster_id}",
    RefusalCode.HALTED: "halted by {by}",
    RefusalCode.TOO_MANY_EXPERIMENTS: "{limit} experiments are running or waiting; cancel one, or wait until one ends",
    RefusalCode.EXPERIMENT_NOT_RUNNING: "experiment {experiment} is not running",
    RefusalCode.WRONG_TRIAL_GAMES: "{job} reported other games than its experiment has planned",
    RefusalCode.UNKNOWN_VARIANT: "experiment {experiment} has no variant {variant}",
    RefusalCode.ALREADY_HALTED: "already halted by {by}",
    RefusalCode.STALE_SETTINGS: "the settings are at revision {current}, not {given}",
    RefusalCode.SETTINGS_TOO_LARGE: "the settings would exceed {keys} values or {bytes} bytes",
    RefusalCode.NOT_HALTED: "nothing is halted",
}
JOB_CAUSES: Mapping[JobEndCause | None, str] = {
    None: "",
    JobEndCause.OUT_OF_MEMORY: "out of memory",
    JobEndCause.LEASE_EXPIRED: "the node did not renew its lease",
    JobEndCause.NODE_RESTARTED: "the node was restarted",
    JobEndCause.NODE_LEFT: "the node has left",
    JobEndCause.SLOW_GROUP: "the group was training more slowly than one machine",
    JobEndCause.GAMES_LOST: "the games to train on were deleted or lost",
}


def describe_job_end_reason(job: Job) -> str:
    """Why a job was requeued or ended without success; may be empty."""
    return job.reason or JOB_CAUSES[job.cause]


def net_status_reason(net: NetRecord) -> str:
    """Why a net has its status; may be empty."""
    if net.aborted is None:
        return net.reason
    return truncate(f"{net.aborted.job} {net.aborted.status}: {net.reason or JOB_CAUSES[net.aborted.cause]}")


def with_refusal_text(result: CommandResult) -> CommandResult:
    """Put the text for a result's refusal into its `reason`."""
    if result.refusal is None:
        return result
    params = defaultdict(lambda: "?", result.refusal.params)  # a result from another node may lack some
    return result.model_copy(update={"reason": truncate(REFUSALS[result.refusal.code].format_map(params))})
