"""Parts of gauntlets: the chunks that a gauntlet has yet to play, and those that other nodes play or have played."""

from collections.abc import Mapping
from itertools import takewhile
from typing import Annotated

from pydantic import Field, TypeAdapter, ValidationError

from managers.state.cluster_state import ClusterState
from managers.state.records.base import StateRecord
from managers.state.records.jobs import Job, JobStatus
from managers.state.records.tasks import GauntletPartTask

PENDING_MAX = 16  # chunks that a gauntlet reports as yet to play


class PendingChunk(StateRecord):
    """The blocks from `first` to before `last` in one matchup (`row`) of a gauntlet: its games against one opponent."""

    row: Annotated[int, Field(ge=0, le=100)]  # all three fields have the bounds of `GauntletPartTask`
    first: Annotated[int, Field(ge=0, lt=1 << 31)]
    last: Annotated[int, Field(ge=1, lt=1 << 31)]


PendingChunks = Annotated[tuple[PendingChunk, ...], Field(max_length=PENDING_MAX)]
_PENDING_CHUNKS: TypeAdapter[tuple[PendingChunk, ...]] = TypeAdapter(PendingChunks)


def parse_pending_chunks(report: Mapping[str, object]) -> tuple[PendingChunk, ...]:
    """The chunks that a gauntlet has yet to play, by its latest report; none when the report is malformed."""
    matchup = report.get("row")
    block_ranges = report.get("ahead")
    if not isinstance(block_ranges, list):
        return ()
    try:
        return _PENDING_CHUNKS.validate_python(
            [{"row": matchup, "first": span[0], "last": span[1]} for span in block_ranges]
        )
    except ValidationError, TypeError, LookupError:
        return ()


def find_gauntlet_part_jobs(state: ClusterState, gauntlet: Job) -> tuple[Job, ...]:
    """The parts of a gauntlet that are in the state, ended ones too."""
    # The state keeps thousands of jobs; those that ended before the gauntlet was queued are not part of it.
    ended = takewhile(lambda job: (job.ended_at or 0.0) >= gauntlet.queued_at, reversed(state.jobs.finished.values()))
    jobs = (*reversed(list(ended)), *state.jobs.active.values())
    return tuple(job for job in jobs if isinstance(job.task, GauntletPartTask) and job.task.gauntlet == gauntlet.id)


def part_chunk(part: Job) -> PendingChunk:
    """The chunk that a part plays."""
    assert isinstance(part.task, GauntletPartTask), "it is a part"
    return PendingChunk(row=part.task.row, first=part.task.first, last=part.task.last)


def count_chunks_by_node(state: ClusterState, gauntlet: Job) -> Mapping[str, int]:
    """How many chunks each other node has played of a gauntlet."""
    counts: dict[str, int] = {}
    for part in find_gauntlet_part_jobs(state, gauntlet):
        if part.status is JobStatus.SUCCEEDED and part.node is not None:
            counts[part.node] = counts.get(part.node, 0) + 1
    return counts
