"""Schema 1 stores why a job's attempt ended only as text, in the `reason` of the job and of a gauntlet's candidate.

The node that ran out of memory appears only in the name of the client that reported it: NODE/SESSION/jobs/JOB/NUMBER.
"""

import re
from collections.abc import Mapping

from managers.state.cluster_state import ClusterState
from managers.state.commands import CommandPayload, Fail, RequeueJob
from managers.state.migrations.schema1.traversal import map_jobs, map_nets
from managers.state.records.base import truncate
from managers.state.records.jobs import Job, JobEndCause, JobStatus
from managers.state.records.learners import AbortedGauntlet, NetRecord

LOSS_MESSAGES: Mapping[JobEndCause | None, str] = {
    JobEndCause.LEASE_EXPIRED: "the node did not renew its lease",
    JobEndCause.NODE_RESTARTED: "the node began anew",
    JobEndCause.NODE_LEFT: "the node has left",
}
LOSS_CAUSES = {sentence: cause for cause, sentence in LOSS_MESSAGES.items()}
MEMORY_PREFIX = "out of memory: "
MEMORY_PHRASES = (  # release 0.1.0 wrote these without the prefix
    "not enough memory",
    " GB of memory, more than the ",
    "the system may be short of memory",
    "or free some memory",
    "OUT_OF_MEMORY",
)
ABORTED_GAUNTLET = re.compile(r"(gauntlet-[a-z0-9_]{1,20}-[0-9]{1,20}) (failed|cancelled|lost): (.*)", re.DOTALL)


def upgrade_command(payload: CommandPayload) -> CommandPayload:
    """Name the cause of a failure whose message says that memory ran out."""
    if isinstance(payload, Fail | RequeueJob) and _is_out_of_memory(payload.reason):
        return payload.model_copy(update={"cause": JobEndCause.OUT_OF_MEMORY})
    return payload


def upgrade_state(state: ClusterState) -> ClusterState:
    """Name the causes on all jobs and nets."""
    reporters = _find_reporting_nodes(state)
    return map_nets(map_jobs(state, lambda job: _upgrade_job(job, reporters.get(job.id))), _upgrade_net)


def downgrade_state(state: ClusterState) -> ClusterState:
    """Move the causes on all jobs and nets into their reasons."""
    return map_nets(map_jobs(state, _downgrade_job), _downgrade_net)


def _upgrade_job(job: Job, reporter: str | None) -> Job:
    reason, cause = _decode_reason(job.reason, job.status)
    if cause is None:
        return job
    exhausted_node = reporter if cause is JobEndCause.OUT_OF_MEMORY and job.status is JobStatus.QUEUED else None
    return job.model_copy(update={"reason": reason, "cause": cause, "exhausted_node": exhausted_node})


def _downgrade_job(job: Job) -> Job:
    if job.cause is None:
        return job
    reason = _encode_reason(job.reason, job.cause)
    return job.model_copy(update={"reason": reason, "cause": None, "exhausted_node": None})


def _upgrade_net(net: NetRecord, _game: str) -> NetRecord:
    match = ABORTED_GAUNTLET.fullmatch(net.reason)
    if match is None:
        return net
    status = JobStatus(match[2])
    reason, cause = _decode_reason(match[3], status)
    aborted = AbortedGauntlet(job=match[1], status=status, cause=cause)
    return net.model_copy(update={"reason": reason, "aborted": aborted})


def _downgrade_net(net: NetRecord, _game: str) -> NetRecord:
    if net.aborted is None:
        return net
    reason = f"{net.aborted.job} {net.aborted.status}: {_encode_reason(net.reason, net.aborted.cause)}"
    return net.model_copy(update={"reason": truncate(reason), "aborted": None})


def _decode_reason(reason: str, status: JobStatus) -> tuple[str, JobEndCause | None]:
    """Split a job's reason into message and cause. A cancelled job's reason may be a person's, so it is not parsed."""
    if status in {JobStatus.QUEUED, JobStatus.LOST} and reason in LOSS_CAUSES:
        return "", LOSS_CAUSES[reason]
    if status in {JobStatus.QUEUED, JobStatus.FAILED} and _is_out_of_memory(reason):
        return reason, JobEndCause.OUT_OF_MEMORY
    return reason, None


def _encode_reason(message: str, cause: JobEndCause | None) -> str:
    if cause is JobEndCause.OUT_OF_MEMORY and not _is_out_of_memory(message):
        return truncate(f"{MEMORY_PREFIX}{message}")
    return LOSS_MESSAGES.get(cause, message)


def _is_out_of_memory(reason: str) -> bool:
    return reason.startswith(MEMORY_PREFIX) or any(phrase in reason for phrase in MEMORY_PHRASES)


def _find_reporting_nodes(state: ClusterState) -> dict[str, str]:
    """Map each job to the node that last sent a command about it."""
    nodes = {}
    for client in state.answered:  # oldest first, so that the latest client wins
        session, _, attempt = client.partition("/jobs/")
        if node := session.rpartition("/")[0]:
            nodes[attempt.rpartition("/")[0]] = node
    return nodes
