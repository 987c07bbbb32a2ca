"""Rates the champions of a StateBuilder on the ladder, and builds its status."""

from managers.report.node_status import StatusInputs, build_node_status
from managers.report.status_records import NodeStatus
from managers.state.cluster_state import CommandResult
from managers.state.records.ladder_ratings import RatingTask
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.evaluation.ratings.estimates import BundledNetResult
from tests.support.builders.cluster_state import GAME, START, StateBuilder, rating_outcome


def bundled_result(wins: int) -> BundledNetResult:
    """A match of 100 games with two players, measured to within 7 points."""
    share = wins / 100
    return BundledNetResult(
        opponent="expert-v2", games=100, wins=wins, share=share, low=share - 0.07, high=share + 0.07, even_share=0.5
    )


RESULT = BundledNetResult(opponent="expert-v2", games=200, wins=76, share=0.38, low=0.31, high=0.45, even_share=0.5)


def queue_rating(cluster: StateBuilder) -> str:
    """Queue the rating job of the champion."""
    model = cluster.learner().champion
    return cluster.enqueue(
        RatingTask(game=GAME, model=model, bundled="expert-v2", games=200, no_net_baseline=True, seed=1)
    )


def rate_champion(cluster: StateBuilder, elo: float = 1700, **fields: object) -> CommandResult:
    """Run a rating job to its end."""
    outcome = rating_outcome(elo, **{"vs_bundled": RESULT, **fields})
    return cluster.complete(queue_rating(cluster), outcome)


def build_status(cluster: StateBuilder, games: tuple[str, ...] = (GAME,), **inputs: object) -> NodeStatus:
    """The status of a node that has run since the cluster began."""
    settings = Settings(node=NodeSettings(node_id=cluster.node))
    defaults = {"settings": settings, "running": True, "uptime_s": cluster.now - START}
    return build_node_status(StatusInputs(cluster.state, now=cluster.now, games=games, **defaults | inputs))
