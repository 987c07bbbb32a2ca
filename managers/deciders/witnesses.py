"""Who played the canary games of a champion, so that no guest decides a rollback alone. Pure.

The state records a canary's games with the time at which its job ended, and the job names the node. Games whose job the
state has forgotten, and failed attempts that were repeated, have no known player.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from itertools import takewhile

from managers.state.cluster_state import ClusterState
from managers.state.learners import Learner
from managers.state.members import is_guest

Withdrawn = Callable[[], Mapping[str, float]]  # guests whose results are no longer used, and since when (unix seconds)


def canary_nodes(state: ClusterState, learner: Learner) -> Mapping[float, str]:
    """The node that played each canary of the current champion, by the time at which it ended."""
    if (reign := learner.reign) is None:
        return {}
    jobs = takewhile(lambda job: (job.ended_at or 0.0) >= reign.at, reversed(state.jobs.finished.values()))
    canaries = (job for job in jobs if job.kind == "canary" and job.game == learner.game)
    return {job.ended_at: job.node for job in canaries if job.ended_at is not None and job.node is not None}


def without_games_of(state: ClusterState, learner: Learner, guests: Collection[str]) -> Learner:
    """A learner without the canary games that these guests are known to have played."""
    if not guests:
        return learner
    nodes = canary_nodes(state, learner)
    return _with_games(learner, lambda at: nodes.get(at) not in guests)


def second_opinions(state: ClusterState, learner: Learner) -> Iterator[tuple[str | None, Learner]]:
    """Yield each guest that played canary games, with a learner that has only the games of all other known players.

    If no guest is known to have played, yield None with the games of all known players.
    """
    nodes = canary_nodes(state, learner)
    guests: list[str | None] = [*sorted(set(filter(is_guest, nodes.values())))]
    for guest in guests or [None]:
        others = {at for at, node in nodes.items() if node != guest}
        yield guest, _with_games(learner, others.__contains__)


def _with_games(learner: Learner, is_kept: Callable[[float], bool]) -> Learner:
    seen = tuple(it for it in learner.seen if is_kept(it.at))
    job_games = tuple(it for it in learner.job_games if is_kept(it.at))
    return learner.model_copy(update={"seen": seen, "job_games": job_games})
