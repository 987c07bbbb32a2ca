"""LeaderSummary: what the leader returns for each heartbeat, so that all nodes show the same status."""

from collections.abc import Mapping
from itertools import islice
from typing import Annotated

from pydantic import Field

from managers.jobs.progress_summary import JobProgress
from managers.runtime.condition import Condition
from managers.state.cluster_state import SMALL_CLUSTER_MAX
from managers.state.records.base import Name, StateRecord

NODES_MAX = 256
JOBS_MAX = 100  # a status does not show more jobs than this
# All guests together get at most this many entries about silent and unfit nodes per round of heartbeats. Either limit
# amounts to at most 0.7 Mbit/s.
GUESTS_SILENT_MAX = 16_000
GUESTS_UNFIT_MAX = 2_000
SILENT_S_MAX = 1e9
SilenceSeconds = Annotated[float, Field(ge=0, le=SILENT_S_MAX)]


class LeaderSummary(StateRecord):
    """The cluster as its leader sees it. Long lists of nodes or jobs are truncated."""

    silent_s: Annotated[dict[Name, SilenceSeconds], Field(max_length=NODES_MAX)] = Field(default_factory=dict)
    unfit: Annotated[dict[Name, Condition], Field(max_length=NODES_MAX)] = Field(default_factory=dict)
    jobs: Annotated[dict[Name, JobProgress], Field(max_length=JOBS_MAX)] = Field(default_factory=dict)


def build_summary(
    silent_s: Mapping[str, float], unfit: Mapping[str, Condition], jobs: Mapping[str, JobProgress]
) -> LeaderSummary:
    """Build a summary from as many entries as its limits allow."""
    return LeaderSummary(
        silent_s={node: min(for_s, SILENT_S_MAX) for node, for_s in islice(silent_s.items(), NODES_MAX)},
        unfit=dict(islice(unfit.items(), NODES_MAX)),
        jobs=dict(islice(jobs.items(), JOBS_MAX)),
    )


def trim_summary(summary: LeaderSummary, node: str, members: int, *, is_guest: bool) -> LeaderSummary:
    """Trim a summary to what `node` is sent in a cluster of `members` nodes.

    The leader may have a slow home connection. So guests of a large cluster get no progress of jobs, which only people
    read, and fewer entries about others as the cluster grows: they know by gossip who is silent.
    """
    if members <= SMALL_CLUSTER_MAX or not is_guest:
        return summary
    return LeaderSummary(
        silent_s=_trim_keeping_node(summary.silent_s, GUESTS_SILENT_MAX // members, node),
        unfit=_trim_keeping_node(summary.unfit, GUESTS_UNFIT_MAX // members, node),
    )


def _trim_keeping_node[Value](entries: Mapping[str, Value], count: int, node: str) -> dict[str, Value]:
    return {name: entries[name] for name in (*islice(entries, count), node) if name in entries}
