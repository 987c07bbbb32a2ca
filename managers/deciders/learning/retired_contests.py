"""What a cluster still needs of the contests by which releases up to 0.4.0 grew their nets; pure.

A contest is a run that also trains a larger net, and a rival job trains that net between two contests. A leader of this
release queues neither, but may inherit both. Nodes run a contest as an ordinary run, and refuse a rival job.
"""

from dataclasses import dataclass
from typing import NamedTuple

from managers.deciders.decision import Decision
from managers.deciders.learning.recipe import current_plan
from managers.state.cluster_state import ClusterState
from managers.state.commands import Cancel
from managers.state.records.jobs import Job
from managers.state.records.learners import NetRecord
from ringrift_core.config.schema import Settings

RIVAL_NOT_NEEDED = "the larger net is no longer needed"


def cancel_rival_jobs(state: ClusterState) -> Decision:
    """Cancel the rival jobs that an earlier leader has queued."""
    rival_jobs = (job for job in state.jobs.active.values() if job.kind == "rival")
    return Decision(tuple(Cancel(job=job.id, reason=RIVAL_NOT_NEEDED) for job in rival_jobs))


# The remaining names only keep released imports working, with their arguments (ringrift_core/released_names.txt).
# ruff: noqa: ARG001

STALLED_SAMPLES = 1 << 23
COOLDOWN_FACTOR = 2.0
LAST_RESORT_GB = 1.0


@dataclass(frozen=True, slots=True)
class RivalNet:
    """A larger net that has lost a contest, and the node that keeps it."""

    node: str
    size: str


class NetSizes(NamedTuple):
    """The sizes that a run trains, as in a TrainingTask."""

    size: str | None = None
    rival_size: str | None = None


def choose_net_sizes(state: ClusterState, game: str, net: NetRecord, settings: Settings) -> NetSizes:
    """Return the size to which the plan grows the net, without a rival size."""
    size = current_plan(state, settings, game).size.value
    return NetSizes(None if size == net.arch else size)


def decide_rival_training(settings: Settings, coordinator: object, state: ClusterState, now: float) -> Decision:
    """Cancel all rival jobs."""
    return cancel_rival_jobs(state)


def find_rival_net_to_train(state: ClusterState, game: str, settings: Settings) -> None:
    """Return None, because no rival net is trained."""


def node_with_rival_net(state: ClusterState, job: Job) -> None:
    """Return None, because no node keeps a rival net."""
