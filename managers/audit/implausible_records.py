"""Finds values in the state that exceed field_bounds.py."""

from collections.abc import Mapping

from managers.state.cluster_state import ClusterState
from managers.state.field_bounds import describe_out_of_bounds


def find_implausible_records(state: ClusterState) -> Mapping[str, str]:
    """Describe, for each member that has one, a field of its record or game counts that is out of bounds."""
    records = [(member.node, member) for member in state.members.values()]
    counts = [(node, count) for learner in state.learners.values() for node, count in learner.data.items()]
    violations = (
        (node, describe_out_of_bounds(record)) for node, record in (*counts, *records) if node in state.members
    )
    return {node: violation for node, violation in violations if violation}


def find_implausible_outcomes(state: ClusterState) -> Mapping[str, str]:
    """Describe, for each member that reported one, a job outcome that is out of bounds. Scans thousands of jobs."""
    violations = {}
    for job in state.jobs.finished.values():
        if job.outcome is None or job.node not in state.members:
            continue
        if violation := describe_out_of_bounds(job.outcome):
            violations[job.node] = f"outcome of {job.id}: {violation}"
    return violations
