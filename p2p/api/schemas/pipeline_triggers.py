"""Request and response bodies of the jobs and pipeline steps that users start by hand."""

from typing import Annotated

from pydantic import Field

from managers.state.records.base import Name, StateRecord

EXPORT_S = 1900.0  # a client's time limit for an export: longer than a node tries to fetch a replay window


class SelfplayRequest(StateRecord):
    """The body of `POST /admin/selfplay`."""

    board_type: str
    num_players: int
    num_games: Annotated[int, Field(ge=1, le=1_000_000)] = 100
    node: Name | None = None


class NodeScoreAndPlan(StateRecord):
    """A node's score for a job, and the selfplay that the scheduler plans for it."""

    node_id: str
    score: float
    parts: dict[str, float]  # the unweighted parts of the score
    unfit: str  # why it cannot take the job; "" if it can
    next_config: str | None  # None: all games are paused
    gpu_jobs: int
    cpu_jobs: int


class NodeRankingResponse(StateRecord):
    """All members, the best first."""

    nodes: tuple[NodeScoreAndPlan, ...]


class CleanupResponse(StateRecord):
    """The job folders that were deleted."""

    removed: tuple[str, ...]


class ExportRequest(StateRecord):
    """The body of `POST /admin/export`."""

    board_type: str
    num_players: int


class ExportResponse(StateRecord):
    """The exported shards."""

    output_path: str  # a folder on the node
    shards: int
    games: int
    samples: int
    problems: tuple[str, ...]  # why shards of the window are missing
