"""Schema 1 does not store which node played a canary's games, so their time is matched with the end of a job.

Games whose job the state has forgotten, and failed attempts that were retried, have no known node.
"""

from collections.abc import Mapping

from managers.state.cluster_state import ClusterState
from managers.state.migrations.schema1.traversal import map_learners
from managers.state.records.learners import Learner


def upgrade_state(state: ClusterState) -> ClusterState:
    """Fill in the node that played each canary's games. Of jobs that ended at the same time, the first one counts."""
    canaries = (job for job in reversed(state.jobs.finished.values()) if job.kind == "canary")
    nodes_by_job_end = {(job.game, job.ended_at): job.node for job in canaries if job.node is not None}
    return map_learners(state, lambda learner: _set_canary_nodes(learner, nodes_by_job_end))


def downgrade_state(state: ClusterState) -> ClusterState:
    """Drop the node from the records of all canary games."""
    return map_learners(state, lambda learner: _set_canary_nodes(learner, {}))


def _set_canary_nodes(learner: Learner, players: Mapping[tuple[str, float | None], str]) -> Learner:
    seen, job_games = (
        tuple(games.model_copy(update={"node": players.get((learner.game, games.at))}) for games in records)
        for records in (learner.seen, learner.job_games)
    )
    return learner.model_copy(update={"seen": seen, "job_games": job_games})
