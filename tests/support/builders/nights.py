"""Builds made-up nights on rented machines, for the tests, pictures and benchmark of the summary.

The learners are put together directly, because thousands of commands would take seconds.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import cache
from hashlib import sha256
from math import log10

from managers.cluster.learning_watchdog import LearningWatchdog, LearningWatchdogInputs
from managers.deciders.decision import backoff_condition
from managers.rental.ledger import GainTracking, GameUsage, Ledger, Rental, RentalEndCause, RentalPhase
from managers.rental.plan_edits import grant_allowance
from managers.rental.spending_history import SpendingHistory
from managers.report.diagnostics.outages import STARTUP_S, MemberReachability, OutageDetector
from managers.report.node_status import StatusInputs, build_node_status
from managers.report.summary.inputs import SummaryInputs
from managers.runtime.condition import ConditionRegistry
from managers.runtime.duties import DutyRegistry
from managers.state.records.ladder_ratings import LadderRating
from managers.state.records.learners import Learner, NetRecord, NetStatus, Reign
from ringrift_core.config.schema import BOARD_TYPES, Settings
from ringrift_core.evaluation.confidence_intervals import clopper_pearson
from ringrift_core.evaluation.elo_conversion import elo_to_win_rate, win_rate_after_drop
from ringrift_core.evaluation.ratings.estimates import BundledNetResult
from ringrift_core.evaluation.ratings.strangers import find_bundled_strength
from ringrift_core.players.ladder import EXPERT_ELOS, list_rated_experts
from tests.support.builders.cluster_state import StateBuilder

HOUR_S = 3600.0
MORNING = 1_766_217_600.0
NIGHT_S = 9 * HOUR_S
GAMES = tuple(f"{board}_{players}p" for board in BOARD_TYPES for players in (2, 3, 4))
RATING_GAMES = 200
RUN_SAMPLES = 1_000_000


@cache
def rating_for_wins(game: str, wins: int) -> LadderRating:
    """The rating of a net that has won so many of RATING_GAMES games against the bundled net."""
    players = int(game[-2])
    share = wins / RATING_GAMES
    low, high = clopper_pearson(wins, RATING_GAMES)
    bundled = list_rated_experts(game)[-1]
    result = BundledNetResult(
        opponent=bundled,
        games=RATING_GAMES,
        wins=wins,
        share=share,
        low=low,
        high=high,
        even_share=1 / players,
    )
    elo = EXPERT_ELOS[game] + 400 * log10((players - 1) * share / (1 - share))
    return LadderRating(elo=elo, margin=45, games=2 * RATING_GAMES, vs_bundled=result, at=0, node=None)


class Night:
    """A cluster whose owner allowed 50 dollars nine hours ago, and does not compute."""

    def __init__(self, now: float = MORNING, **settings: object) -> None:
        self.now = now
        self.start = now - NIGHT_S
        self.settings = settings
        self.cluster = StateBuilder("guest.a1")
        self.cluster.now = self.start
        self.cluster.join("owner", cores=0)
        self.learners: dict[str, Learner] = {}
        self.ledger: Ledger | None = grant_allowance(Ledger(cluster="0123abcd", node="owner"), 50, ["vast"], self.start)
        self.spending = SpendingHistory()

    def add_net(self, game: str, hour: float, status: NetStatus, **fields: object) -> str:
        """Add a tested net, `hour` hours into the night."""
        learner = self.learners.get(game) or Learner(game=game)
        number = len(learner.nets)
        digest = sha256(f"{game} {number}".encode()).hexdigest()
        learner.nets[digest] = NetRecord(
            sha256=digest,
            size_bytes=1,
            version=number + 1,
            parent=learner.current,
            at=self.start + hour * HOUR_S,
            samples_total=number * RUN_SAMPLES,
            evaluations=0,
            status=status,
            **{"job": "training-1", "gauntlet": "e" * 16, **fields},
        )
        self.learners[game] = learner.model_copy(update={"current": digest})
        return digest

    def crown(self, game: str, digest: str, hour: float, kind: str, rating: LadderRating | None = None) -> None:
        """Begin a net's reign."""
        learner = self.learners[game]
        at = self.start + hour * HOUR_S
        seq = len(learner.reigns)
        reign = Reign(sha256=digest, seq=seq, at=at, kind=kind, replaced=learner.champion, evidence=None, reason="")
        ratings = learner.ladder_ratings if rating is None else {**learner.ladder_ratings, digest: rating}
        self.learners[game] = learner.model_copy(update={"reigns": (*learner.reigns, reign), "ladder_ratings": ratings})

    def adopt(self, game: str, hour: float = 0.01) -> str:
        """Make the bundled net champion."""
        digest = self.add_net(game, hour, NetStatus.PROMOTED, job=None, gauntlet=None)
        result = BundledNetResult.for_bundled_net(list_rated_experts(game)[-1], int(game[-2]))
        rating = LadderRating(elo=EXPERT_ELOS[game], margin=30, games=0, vs_bundled=result, at=0, node=None)
        self.crown(game, digest, hour, "bundled", rating)
        return digest

    def promote(
        self, game: str, hour: float, wins: int | None, kind: str = "gate", stranger_elo: float | None = None
    ) -> str:
        """Add a champion, which is unrated if `wins` is None. Strangers find it so far above the bundled net."""
        digest = self.add_net(game, hour, NetStatus.PROMOTED)
        rating = None if wins is None else rating_for_wins(game, wins)
        if stranger_elo is not None:
            before = find_bundled_strength(game).vs_strangers
            after = before.model_copy(
                update={"wins": round(before.games * win_rate_after_drop(before.share, stranger_elo))}
            )
            rating = rating.model_copy(update={"vs_strangers": after})
        self.crown(game, digest, hour, kind, rating)
        return digest

    def train(self, game: str, elo_gains: Sequence[float], failed_tests: int = 0) -> None:
        """Start from the bundled net, promote champions that are so far above it, and then fail some tests."""
        self.adopt(game)
        step_h = (4 if failed_tests else 8.5) / max(1, len(elo_gains))
        for number, elo in enumerate(elo_gains, 1):
            wins = round(RATING_GAMES * elo_to_win_rate(elo, int(game[-2])))
            self.promote(game, number * step_h, wins, stranger_elo=elo / 2)
        for number in range(1, failed_tests + 1):
            self.add_net(game, 4 + 4 * number / failed_tests, NetStatus.NOT_PASSED, arch="micro")

    def spend(self, dollars: float, machines: int = 0, phase: RentalPhase = RentalPhase.JOINED) -> None:
        """Record the cost so far, and the machines that are still rented."""
        weights = {game: 5.0 + number * 7 % 5 for number, game in enumerate(self.learners)}
        usage = GameUsage(start=self.start, end=self.now, dollars=weights)
        changes = {"past_dollars": dollars, "charged_at": self.now, "game_usage": (usage,)}
        self.ledger = self.ledger.model_copy(update=changes)
        self.spending = self.spending.record("0123abcd", 0, self.start)
        for number in range(machines):
            times = {"since": self.now, "planned_at": self.now}
            name = f"rr-0123abcd-{number:08x}"
            rental = Rental(name=name, provider="vast", kind="1x RTX 4090", offered=0.4, phase=phase, **times)
            self.ledger = self.ledger.with_rentals(rental)
            if phase is RentalPhase.JOINED:
                self.cluster.join(rental.node_name)
                self.cluster.node = rental.node_name

    def inputs(self) -> SummaryInputs:
        """What the owner's node knows in the morning."""
        state = self.cluster.state.model_copy(update={"learners": dict(self.learners), "now": self.now})
        games = tuple(self.learners)
        node = {"node_id": "owner", "data_dir": "/srv/ringrift"}
        settings = Settings.model_validate({"games": games, "node": node, **self.settings})
        detector = OutageDetector()
        view = MemberReachability(state, reachable=state.members, ledger=self.ledger)
        detector.update(0.0, view)
        outages = tuple(detector.update(STARTUP_S, view))
        status_inputs = StatusInputs(state, settings, self.now, games, running=True, uptime_s=NIGHT_S, pid=4242)

        registry = ConditionRegistry(lambda: self.now)
        duties = DutyRegistry(registry, lambda: self.now, "owner")
        LearningWatchdog(duties).update(LearningWatchdogInputs(state, settings, self.now, {}))
        failures_max = settings.safety.max_consecutive_failures
        waits = tuple(
            filter(None, (backoff_condition(state, game, "training", self.now, failures_max) for game in games))
        )
        status = build_node_status(replace(status_inputs, conditions=(*outages, *registry.refresh()), waits=waits))
        return SummaryInputs(state, settings, status, self.ledger, self.spending)


def _train_with_mixed_results(night: Night) -> None:
    for number, game in enumerate(GAMES):
        if number in {0, 7}:
            night.train(game, (50, 85, 130), failed_tests=24)
        elif number in {5, 11}:
            night.train(game, (25,))
        else:
            night.train(game, [(42 + number * 5 % 17) * step**0.85 for step in range(1, 4 + number % 4)])


def good_night(now: float = MORNING) -> Night:
    """Most games are stronger and still gaining, and the machines are running."""
    night = Night(now)
    _train_with_mixed_results(night)
    night.spend(31.4, machines=10)
    night.cluster.state = night.cluster.state.model_copy(update={"rental_paused_games": (GAMES[0], GAMES[7])})
    return night


def spent_budget(now: float = MORNING) -> Night:
    """Most games were still gaining when the budget ran out."""
    night = Night(now)
    _train_with_mixed_results(night)
    core_seconds = {"selfplay": 170_000, "training": 20_000, "tests": 50_000}
    for game, learner in night.learners.items():
        night.learners[game] = learner.model_copy(update={"core_seconds": core_seconds})
    night.spend(49.2)
    night.ledger = night.ledger.model_copy(update={"exhausted_budget": 50.0})
    return night


def plateau(now: float = MORNING) -> Night:
    """A few games gained early, then all levelled off, and renting ended."""
    night = Night(now)
    for number, game in enumerate(GAMES):
        night.train(game, (45, 90) if number % 5 == 0 else (15,) * (number % 2), failed_tests=24)
    night.spend(18.75)
    night.ledger = night.ledger.with_end(RentalEndCause.NO_GAINS, "repeated tests have shown no gain", now)
    return night


def broken_training(now: float = MORNING) -> Night:
    """Every training run fails, and two machines are still rented."""
    night = Night(now)
    for game in GAMES:
        night.train(game, ())
    night.spend(6.1, machines=2)
    dollars = {"budget_dollars": 50, "start_dollars": 0, "renewed_dollars": 0}
    tracking = GainTracking(since=night.start, renewed_at=night.start, settings_revision=0, machines=2, **dollars)
    night.ledger = night.ledger.model_copy(update={"gains": tracking})
    night.cluster.now = now - 60
    for game in GAMES * Settings().safety.max_consecutive_failures:
        night.cluster.fail_job(night.cluster.enqueue_training(game), "the loss is not a finite number")
    return night
