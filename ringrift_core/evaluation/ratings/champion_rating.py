"""Chooses the matches of a champion's rating, each depending on the results so far. The caller plays them.

1. The bundled net and the nearest rungs give the champion's Elo.
2. If it may be stronger than a baseline, longer matches decide that.
3. If that shows a gain, strangers play until they decide or reach their cap.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Protocol

from ringrift_core.evaluation.confidence_intervals import Z
from ringrift_core.evaluation.ratings.estimates import BundledNetResult, EloEstimate, NetStrength, StrangerResult
from ringrift_core.evaluation.ratings.gain_verdict import Verdict
from ringrift_core.evaluation.ratings.gains import GAIN_MIN_ELO, clear_margin, judge_gain
from ringrift_core.evaluation.ratings.performance import rate_against_nearest

STRANGER_ROUNDS = 3  # of equal length; the strangers may stop after each


class RatingMatches(Protocol):
    """Plays the games of one rating, and remembers them."""

    @property
    def game_count(self) -> int:
        """The games played against the bundled net, rungs and links."""

    def play_chunk(self, opponent: str, games_max: int) -> Sequence[int]:
        """Play the next games against an opponent. Return the block counts of all games against it."""

    def bundled_result(self, opponent: str) -> BundledNetResult:
        """Summarize the match against the bundled net."""

    def play_strangers(self, net: str, games: int) -> StrangerResult:
        """Let the strangers play against a net until they have this many games. Return the result of all."""


@dataclass(frozen=True, slots=True)
class RatingPlan:
    """Whom a champion meets, and for how long."""

    net: str
    players: int
    opponents: Mapping[str, EloEstimate]  # rungs and links
    bundled: str  # one of the opponents
    baselines: Mapping[str, NetStrength]  # the earlier nets over which a gain would count
    games: int  # per opponent
    quick: bool
    long_match_games: int
    stranger_games: int


def rate_champion(plan: RatingPlan, matches: RatingMatches) -> NetStrength:
    """Play the matches that the results call for."""
    champion = _rate(plan, matches, plan.games, quick=plan.quick)
    verdicts = (judge_gain(baseline, champion, plan.players) for baseline in plan.baselines.values())
    is_promising = any(verdict.change.elo > verdict.change.margin / Z for verdict in verdicts)
    # A net that is still below the bundled net gains in large steps, which short matches show.
    if is_promising and not champion.vs_bundled.is_weaker and plan.long_match_games > plan.games:
        champion = _rate(plan, matches, plan.long_match_games, quick=True)

    beaten = []
    for net, baseline in plan.baselines.items():
        if plan.stranger_games and judge_gain(baseline, champion, plan.players).is_gain:
            result = baseline.vs_strangers or matches.play_strangers(net, plan.stranger_games)
            beaten.append(baseline.model_copy(update={"vs_strangers": result}))

    for number in range(1, STRANGER_ROUNDS + 1):
        if all(_is_decided(judge_gain(baseline, champion, plan.players)) for baseline in beaten):
            break
        result = matches.play_strangers(plan.net, max(1, plan.stranger_games * number // STRANGER_ROUNDS))
        champion = champion.model_copy(update={"vs_strangers": result})
    return champion


def _rate(plan: RatingPlan, matches: RatingMatches, games: int, *, quick: bool) -> NetStrength:
    play_more = partial(matches.play_chunk, games_max=games)
    estimate = rate_against_nearest(plan.opponents, plan.bundled, games, play_more, quick=quick)
    return NetStrength(**dict(estimate), games=matches.game_count, vs_bundled=matches.bundled_result(plan.bundled))


def _is_decided(verdict: Verdict) -> bool:
    """Whether the strangers may stop early. The bar is high, so that the 95 % interval stays valid (Haybittle-Peto)."""
    change = verdict.stranger_change
    if change is None:
        return False
    clear_elo = clear_margin(change)
    return change.elo > clear_elo or change.elo < GAIN_MIN_ELO - clear_elo or verdict.are_strangers_too_weak
