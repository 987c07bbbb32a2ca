"""Finds values in the state that exceed field_bounds.py; earlier versions accepted them from members."""

from collections.abc import Mapping

from managers.state.cluster_state import ClusterState
from managers.state.field_bounds import describe_out_of_bounds


def find_implausible_records(state: ClusterState) -> Mapping[str, str]:
    """By member: the first field of its record or its counts of games that is beyond its bound, and the bound."""
    records = [(member.node, member) for member in state.members.values()]
    counts = [(node, count) for learner in state.learners.values() for node, count in learner.data.items()]
    found = ((node, describe_out_of_bounds(record)) for node, record in (*counts, *records) if node in state.members)
    return {node: violation for node, violation in found if violation}


def find_implausible_outcomes(state: ClusterState) -> Mapping[str, str]:
    """The same for the outcomes of the jobs that members ran; scans thousands of jobs."""
    ended = [it for it in state.jobs.finished.values() if it.outcome is not None and it.node in state.members]
    found = ((it.node or "", it.id, describe_out_of_bounds(it.outcome)) for it in ended if it.outcome is not None)
    return {node: f"outcome of {job}: {violation}" for node, job, violation in found if violation}
