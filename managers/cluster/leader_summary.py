"""LeaderSummary: what the leader returns for each heartbeat, so that all nodes show the same status."""

from collections.abc import Mapping
from itertools import islice
from typing import Annotated

from pydantic import Field

from managers.jobs.job_progress import JobProgress
from managers.state.line import LINE_MAX, one_line
from managers.state.record import Name, StateRecord

NODES_MAX = 256
JOBS_MAX = 100  # no status shows more
SILENT_S_MAX = 1e9
Silence = Annotated[float, Field(ge=0, le=SILENT_S_MAX)]


class LeaderSummary(StateRecord):
    """The cluster as its leader sees it; of too many nodes or jobs the first."""

    silent_s: Annotated[dict[Name, Silence], Field(max_length=NODES_MAX)] = Field(default_factory=dict)
    unfit: Annotated[
        dict[Name, Annotated[str, Field(max_length=LINE_MAX)]], Field(max_length=NODES_MAX)
    ] = Field(default_factory=dict)  # fmt: skip
    jobs: Annotated[dict[Name, JobProgress], Field(max_length=JOBS_MAX)] = Field(default_factory=dict)


def summary_of(
    silent_s: Mapping[str, float], unfit: Mapping[str, str], jobs: Mapping[str, JobProgress]
) -> LeaderSummary:
    """As much as a summary has room for."""
    return LeaderSummary(
        silent_s={node: min(for_s, SILENT_S_MAX) for node, for_s in islice(silent_s.items(), NODES_MAX)},
        unfit={node: one_line(why) for node, why in islice(unfit.items(), NODES_MAX)},
        jobs=dict(islice(jobs.items(), JOBS_MAX)),
    )
