"""Explains why a champion has no rating against the bundled net yet, and whether to wait for it; pure."""

from collections.abc import Iterator

from managers.deciders.decision import failure_streak
from managers.report.diagnostics.problems import has_schedulable_workers, own_conditions
from managers.report.learning.strength_text import describe_strength
from managers.report.status_records import ChampionStatus, GameStatus, NodeStatus
from managers.runtime.condition import ConditionType
from managers.runtime.service import ServiceState
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import JobStatus
from managers.state.records.ladder_ratings import RatingTask

# Once a command has reached its goal of champions, it waits at most this long for their ratings.
RATING_WAIT_MAX_S = 1800.0
UNRATED_TEXTS = {  # by `unrated_reason`; each text follows the champion's name in a sentence
    "Paused": "will be rated once its game is resumed",
    "Halted": "will be rated once jobs are resumed",
    "NotRunning": "will be rated once the node is running",
    "ServiceStopped": "will be rated once the service RATINGS is started",
    "Failed": "is waiting for another rating job after one failed",
    "Running": "is being rated against the bundled net",
    "NoCompute": "will be rated once a machine can take the job",
    "Waiting": "is waiting to be rated against the bundled net",
}
PENDING_REASONS = frozenset({"Running", "Waiting"})  # the rating is expected without anyone's help


def explain_missing_rating(state: ClusterState, status: NodeStatus, game: GameStatus) -> GameStatus:
    """Add to a game's status why its champion has no result against the bundled net."""
    champion = game.champion
    if champion is None or champion.vs_bundled is not None:
        return game
    reason = next(_find_unrated_reasons(state, status, game), "Waiting")
    explained = champion.model_copy(update={"unrated_reason": reason, "unrated_text": UNRATED_TEXTS[reason]})
    return game.model_copy(update={"champion": explained})


def _find_unrated_reasons(state: ClusterState, status: NodeStatus, game: GameStatus) -> Iterator[str]:
    """Yield the reasons why a champion is not rated yet, the most important first."""
    if game.paused:
        yield "Paused"
    if state.halt is not None:
        yield "Halted"
    if not status.running:
        yield "NotRunning"
    if failure_streak(state, game.game, "rating").count:
        yield "Failed"
    champion = state.learner(game.game).champion
    for job in state.jobs.active_for_game(game.game, "rating"):
        if job.status is JobStatus.RUNNING and isinstance(job.task, RatingTask) and job.task.model == champion:
            yield "Running"
    service = status.daemons.get("RATINGS")
    if status.role == "leader" and service is not None and service.state == ServiceState.STOPPED.value:
        yield "ServiceStopped"
    stuck_work = own_conditions(status, ConditionType.WORK_STUCK)
    is_stuck = any(wait.game == game.game and wait.subject == "rating" for wait in stuck_work)
    if is_stuck or not has_schedulable_workers(status):
        yield "NoCompute"


def describe_champions(status: NodeStatus) -> Iterator[str]:
    """Yield a line about the strength of each game's champion."""
    for game in status.games:
        if game.champion is not None:
            yield f"{game.game}: champion {describe_strength(game.champion)}"


class RatingWait:
    """Decides whether a command that has reached its goal of champions keeps running until they are rated."""

    def __init__(self, status: NodeStatus) -> None:
        """Start to wait, given the first status that has all champions."""
        self._deadline = status.at + RATING_WAIT_MAX_S
        self._awaited = {champion.sha256 for champion in status.champions.values()}

    def is_over(self, status: NodeStatus) -> bool:
        """Whether every rating has arrived or is no longer expected."""
        champions = (game.champion for game in status.games if game.champion is not None)
        return status.at >= self._deadline or not any(map(self._is_pending, champions))

    def _is_pending(self, champion: ChampionStatus) -> bool:
        # With promotion.skip_gauntlet, every champion may be replaced before its rating ends.
        is_awaited = champion.kind == "gate" or champion.sha256 in self._awaited
        return is_awaited and champion.unrated_reason in PENDING_REASONS


class FinalTestWait:
    """Decides when the nets that were untested at the start have had their gauntlets, and any winners their ratings."""

    def __init__(self, status: NodeStatus) -> None:
        """Start to wait, given the first status."""
        self._trained_until = max((game.untested_since or 0.0 for game in status.games), default=0.0)
        self._rating_wait: RatingWait | None = None

    def is_over(self, status: NodeStatus) -> bool:
        """Whether all results have arrived."""
        games = (game for game in status.games if not game.paused and game.untested_since is not None)
        if any((game.untested_since or 0.0) <= self._trained_until for game in games):
            return False
        self._rating_wait = self._rating_wait or RatingWait(status)
        return self._rating_wait.is_over(status)
