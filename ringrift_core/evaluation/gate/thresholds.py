"""Defines the win rates that a candidate must reach against each opponent before it is promoted.

The table holds shares of two-player games. For P players they are converted to the same odds against each opponent: a
share s means odds o = s / (1 - s), and these win a share o / (o + P - 1) of the games against P - 1 such opponents.
H1 stays a fixed odds ratio above H0 if a setting changes H0.
"""

from dataclasses import dataclass
from enum import StrEnum
from math import pi

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.elo_conversion import elo_to_win_rate, to_multiplayer_win_rate
from ringrift_core.evaluation.gate.roles import OpponentRole

ALPHA = 0.05  # probability that any candidate no better than the champion is promoted during its reign
BETA = 0.05  # probability that a matchup fails a candidate as strong as H1
GAMES_MIN = 50  # default minimum of games against an opponent before a decision


class PassRule(StrEnum):
    """What a candidate needs to pass a matchup."""

    PROOF = "proof"  # the test must pass; a matchup that is undecided at the cap does not
    NO_DISPROOF = "no disproof"  # only a proven loss fails


@dataclass(frozen=True, slots=True)
class GateThresholds:
    """Shares of two-player games that a candidate must exceed. Raises InvalidArgumentError outside (0, 1)."""

    random: float = 0.85
    heuristic: float = 0.60
    champion: float = 0.50

    def __post_init__(self) -> None:
        for share in (self.random, self.heuristic, self.champion):
            if not 0 < share < 1:
                raise InvalidArgumentError(f"a threshold must be a share between 0 and 1, not {share}")


@dataclass(frozen=True, slots=True)
class MatchupTestSpec:
    """The test against one opponent; `h0` and `h1` hold for one number of players."""

    opponent: OpponentRole
    h0: float  # the win rate that the candidate must be shown to exceed
    h1: float  # a candidate with this win rate should not fail
    cap: int  # the most games; a block that would exceed this is not begun
    needs: PassRule


DEFAULT_THRESHOLDS = GateThresholds()
TWO_PLAYER_RULES = (
    MatchupTestSpec(OpponentRole.RANDOM, h0=DEFAULT_THRESHOLDS.random, h1=0.92, cap=300, needs=PassRule.PROOF),
    MatchupTestSpec(OpponentRole.HEURISTIC, h0=DEFAULT_THRESHOLDS.heuristic, h1=0.68, cap=400, needs=PassRule.PROOF),
    # The turn solver alone beats random and the heuristic, so even an untrained net can pass the two tests above.
    # NO_NET alone does not catch such a net: random weights amount to a random style of play, and some styles beat a
    # uniform evaluator nine times in ten.
    MatchupTestSpec(OpponentRole.NO_SOLVER, h0=0.60, h1=0.68, cap=400, needs=PassRule.PROOF),
    MatchupTestSpec(OpponentRole.NO_NET, h0=0.60, h1=0.68, cap=400, needs=PassRule.PROOF),
    MatchupTestSpec(OpponentRole.CHAMPION, h0=DEFAULT_THRESHOLDS.champion, h1=0.55, cap=2000, needs=PassRule.PROOF),
    MatchupTestSpec(
        OpponentRole.ANCHOR, h0=elo_to_win_rate(-35), h1=elo_to_win_rate(0), cap=400, needs=PassRule.NO_DISPROOF
    ),
)


def matchup_rules(players: int, thresholds: GateThresholds = DEFAULT_THRESHOLDS) -> dict[OpponentRole, MatchupTestSpec]:
    """Return the test for each opponent role, converted to a game with this many players.

    Raises InvalidArgumentError unless `players` is 2..4 and each threshold leaves room for a higher H1.
    """
    shares = {
        OpponentRole.RANDOM: thresholds.random,
        OpponentRole.HEURISTIC: thresholds.heuristic,
        OpponentRole.CHAMPION: thresholds.champion,
    }
    return {
        rule.opponent: _scale_to_player_count(rule, shares.get(rule.opponent, rule.h0), players)
        for rule in TWO_PLAYER_RULES
    }


def alpha_for_nth_candidate(candidate: int, alpha: float = ALPHA) -> float:
    """Error rate for the k-th candidate (from 1) against the same champion; over all k the rates sum to `alpha`."""
    if candidate < 1:
        raise InvalidArgumentError(f"candidate numbers start at 1, not {candidate}")
    return alpha * 6 / (pi * candidate) ** 2  # the sum of 1 / k^2 is pi^2 / 6


def _scale_to_player_count(rule: MatchupTestSpec, h0: float, players: int) -> MatchupTestSpec:
    """Move a two-player rule to the threshold `h0`, and convert it to a game with this many players."""
    scaled_h0 = to_multiplayer_win_rate(h0, players)
    # Keep the rule's ratio between the odds of H1 and H0.
    odds = h0 / (1 - h0) * (rule.h1 / (1 - rule.h1)) / (rule.h0 / (1 - rule.h0))
    scaled_h1 = to_multiplayer_win_rate(odds / (1 + odds), players)
    if not scaled_h0 < scaled_h1 < 1:
        raise InvalidArgumentError(
            f"{rule.opponent}: the threshold {h0} leaves no higher win rate to test against; lower it"
        )
    return MatchupTestSpec(rule.opponent, scaled_h0, scaled_h1, rule.cap, rule.needs)
