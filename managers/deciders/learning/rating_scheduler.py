"""RatingScheduler: queues a rating job for each champion that needs one.

A rating follows the promotion at once, and the next gauntlet waits longer for it (evaluation_budget.py). Ratings
decide neither the gate nor rollbacks, but may let the bundled net replace a champion of other origin (starting_net.py).
"""

from collections.abc import Collection
from typing import NamedTuple

from managers.deciders.decision import Decision, backoff_condition, failure_streak, wait_condition
from managers.deciders.learning.evaluation_budget import evaluation_cooldown_s
from managers.deciders.learning.measured_gains import find_gains
from managers.state.cluster_state import ClusterState
from managers.state.commands import Enqueue
from managers.state.records.ladder_ratings import LINKS_MAX, RatingLink, RatingTask
from managers.state.records.learners import Learner, Reign
from managers.state.records.rating_lookups import find_start_strength, list_strengths
from managers.state.records.tasks import GauntletOutcome
from managers.state.reducers.apply_command import derive_seed
from ringrift_core.config.schema import Settings
from ringrift_core.evaluation.ratings.strangers import list_strangers
from ringrift_core.game.board_types import LARGE_BOARDS
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.ladder import ladder_rungs, list_rated_experts

RATING_PRIORITY = 85  # above the loop's gauntlets; below canaries, and gauntlets that a person waits for
LONG_MATCH_FACTOR = 4  # halves the error against the bundled net
LINK_STEP_ELO = 100.0  # distance between two links; each link adds its error, so a chain should have few
LINK_GAP_ELO_MAX = 150.0  # a net so far ahead is a link itself, or its successor might get only a bound


class MatchLengths(NamedTuple):
    """The games of a rating."""

    opponent: int  # against each rung
    strangers: int  # the most that all strangers play together


def choose_match_lengths(game: str) -> MatchLengths:
    """Choose the default lengths. A game on a large board costs up to twenty times as much, so they play few."""
    return MatchLengths(64, 180) if ConfigKey.parse(game).board_type in LARGE_BOARDS else MatchLengths(200, 2000)


class RatingScheduler:
    """Decides which rating jobs to queue."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings

    def decide(self, state: ClusterState, now: float, only_nets: Collection[str] | None = None) -> Decision:
        """Queue the ratings that are due, including those of games that are served but not trained.

        If `only_nets` is given, rate only those nets, provided that they passed the gate.
        """
        decision = Decision()
        for learner in state.learners.values():
            reign = learner.current_reign
            if reign is None or not self.needs_rating(learner):
                continue
            if only_nets is None or (reign.sha256 in only_nets and reign.kind == "gate"):
                decision += self._queue_rating(state, learner, reign, now)
        return decision

    def needs_rating(self, learner: Learner) -> bool:
        """Whether the champion is unrated, or has met an earlier `expert`."""
        if learner.game in self._settings.paused_games:
            return False
        rating = None if learner.champion is None else learner.ladder_ratings.get(learner.champion)
        earlier_experts = list_rated_experts(learner.game)[:-1]
        return rating is None or rating.vs_bundled.opponent in earlier_experts

    def _queue_rating(self, state: ClusterState, learner: Learner, reign: Reign, now: float) -> Decision:
        game = learner.game
        if state.jobs.active_for_game(game, "rating"):
            return Decision()
        pause = backoff_condition(state, game, "rating", now, self._settings.safety.max_consecutive_failures)
        if pause is not None:
            return Decision(waits=(pause,))
        if (left_s := self._cooldown_s(state, game, reign, now)) > 0:
            reason = f"the champion will be rated in {left_s:.0f} s (evaluation.time_share)"
            return Decision(waits=(wait_condition(game, "rating", reason),))

        # After a failure, do without links: the file of a link may be lost, and a bound is better than no rating.
        has_failed = failure_streak(state, game, "rating").count > 0
        task = RatingTask(
            game=game,
            model=reign.sha256,
            bundled=list_rated_experts(game)[-1],
            links=() if has_failed else choose_links(learner),
            games=self._games_per_opponent(game),
            no_net_baseline=not _has_passed_no_net_baseline(state, learner, reign),
            seed=derive_seed(f"{self._settings.seed}/rating/{reign.sha256}", state.seq),
        )
        task = self._add_test_of_gain(task, state, has_failed=has_failed)
        return Decision((Enqueue(task=task, priority=RATING_PRIORITY, attempts_max=self._settings.jobs.attempts_max),))

    def _add_test_of_gain(self, task: RatingTask, state: ClusterState, *, has_failed: bool) -> RatingTask:
        """Add the baselines, and the matches that may follow. Settings that limit a match limit these too."""
        learner = state.learner(task.game)
        began_at = state.rental_began_at
        strengths = list_strengths(learner)
        nets = [find_start_strength(learner, since) for since in (0.0, began_at)]
        nets += [strengths.get(gain.sha256) for gain in find_gains(learner, began_at)[-1:]]
        baselines = {net.sha256: net for net in nets if net and (net.vs_strangers or not has_failed)}
        baselines.pop(task.model, None)

        games_max = self._settings.evaluation.rating_games or self._settings.evaluation.games_max
        long_match_games = LONG_MATCH_FACTOR * task.games
        stranger_games = choose_match_lengths(task.game).strangers
        if games_max is not None:
            long_match_games = min(long_match_games, games_max)
            stranger_games = min(stranger_games, games_max * len(list_strangers(task.game)))
        lengths = {"long_match_games": long_match_games, "stranger_games": stranger_games}
        return task.model_copy(update={"baselines": tuple(baselines.values()), **lengths})

    def _cooldown_s(self, state: ClusterState, game: str, reign: Reign, now: float) -> float:
        """Seconds until the previous rating has taken only its share of the time."""
        previous = next(state.jobs.finished_for_game(game, "rating"), None)
        if previous is None:
            return 0.0
        if reign.kind == "gate" and previous.queued_at < reign.at:  # the gauntlet has waited already
            return 0.0
        return (
            0.0 if state.working_gpus else evaluation_cooldown_s([previous], self._settings.evaluation.time_share, now)
        )

    def _games_per_opponent(self, game: str) -> int:
        evaluation = self._settings.evaluation
        if evaluation.rating_games is not None:
            return evaluation.rating_games
        games = choose_match_lengths(game).opponent
        return min(games, evaluation.games_max or games)


def choose_links(learner: Learner) -> tuple[RatingLink, ...]:
    """Choose the former champions that serve as opponents above the top rung of the ladder.

    These *links* are the highest of a chain that begins at the top rung and rises in steps of LINK_STEP_ELO. A link is
    the successor of the champion that reached the step. The latter was selected by its own rating, which is therefore
    too high on average, and such errors would add up along the chain.
    """
    links = []
    top_elo: float = ladder_rungs(learner.game)[-1].elo
    has_reached_step = False
    for sha256, rating in learner.ladder_ratings.items():
        if sha256 == learner.champion or sha256 in learner.blocked:
            continue
        if has_reached_step or rating.elo >= top_elo + LINK_GAP_ELO_MAX:
            links.append(RatingLink(sha256=sha256, elo=rating.elo, margin=rating.margin, bound=rating.bound))
            top_elo = max(top_elo, rating.elo)
        has_reached_step = rating.elo >= top_elo + LINK_STEP_ELO
    return tuple(links[-LINKS_MAX:])


def _has_passed_no_net_baseline(state: ClusterState, learner: Learner, reign: Reign) -> bool:
    """Whether a champion's gauntlet had the ablations, or was against a champion that passes them."""
    if reign.kind != "gate":
        return False
    if reign.replaced is not None:
        predecessor = learner.ladder_ratings.get(reign.replaced)
        return predecessor is not None and not predecessor.fails_no_net_baseline
    gauntlet = state.jobs.find_finished_gauntlet(reign.sha256, reign.evidence)
    outcome = None if gauntlet is None else gauntlet.outcome
    return isinstance(outcome, GauntletOutcome) and bool(outcome.ablations)
