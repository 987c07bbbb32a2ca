"""Checks a gauntlet that a guest machine has submitted against the gauntlet that was requested.

`check_gauntlet` shows that the games are legal and give the stored figures. This module also checks that they are the
games that were requested, with the same agents, openings and test, and that the agents have made the decisions: those
of some games, chosen unpredictably, are recomputed.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from math import isclose
from pathlib import Path

import numpy as np

from ringrift_core.audit.match_moves import DecisionChecker, recompute_decisions
from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gate.ablations import ablation_roles
from ringrift_core.evaluation.gate.gauntlet import PURPOSE, GameGauntlet, GauntletSettings
from ringrift_core.evaluation.gate.gauntlet_result import FOLDER, MatchupResult, read_gauntlet
from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.evaluation.gate.sprt import Sprt, SprtOutcome
from ringrift_core.evaluation.gate.thresholds import BETA, alpha_for_nth_candidate, matchup_rules
from ringrift_core.evaluation.gate.verification import TOLERANCE, check_gauntlet
from ringrift_core.evaluation.matches.match_file import StoredMatch, count_blocks_by_wins
from ringrift_core.evaluation.matches.series import is_complete_chunk
from ringrift_core.evaluation.openings import OpeningBook
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import BUILT_IN_PLAYERS, HEURISTIC_V1_DIGEST, UNIFORM_DIGEST
from ringrift_core.search.settings import NEWEST_SEARCH

AUDITED_SHARE = 0.1  # share of a matchup's games that are audited
GAMES_MIN = 8  # at least this many games of a matchup are audited, if it has that many
SEARCH_S = 120.0  # time limit for all matches; large nets on slow machines get through fewer decisions
CHAMPION_MATCHUP = 2  # index of the champion's matchup, after random and heuristic, if there is a champion
CHAMPION_WEIGHT = 4  # that matchup decides a promotion, so it gets this many times as long as another
# Rounding may explain a fixed number of mismatches, plus a share of all decisions.
MISMATCHES_FREE = 4
MISMATCH_SHARE = 0.006
ABLATION_DIGESTS = {OpponentRole.NO_SOLVER: HEURISTIC_V1_DIGEST, OpponentRole.NO_NET: UNIFORM_DIGEST}

BlockRange = tuple[int, int, int]  # index of a matchup, its first block, and the one after the last


@dataclass(frozen=True, slots=True)
class RequestedGauntlet:
    """A gauntlet as it was requested; nets are named by their digests."""

    key: ConfigKey
    settings: GauntletSettings
    candidate: str
    champion: str | None = None
    anchors: tuple[str, ...] = ()
    verdict: SprtOutcome = SprtOutcome.PASSED  # the verdict that the guest submitted
    search: int = NEWEST_SEARCH

    @property
    def opponents(self) -> list[tuple[OpponentRole, str]]:
        """The opponents in the order in which they are played."""
        opponents = [(role, BUILT_IN_PLAYERS[role].sha256) for role in (OpponentRole.RANDOM, OpponentRole.HEURISTIC)]
        if self.champion:
            opponents.append((OpponentRole.CHAMPION, self.champion))
        else:
            opponents += [(role, ABLATION_DIGESTS[role]) for role in ablation_roles(self.search)]
        return opponents + [(OpponentRole.ANCHOR, net) for net in self.anchors]


def verify_gauntlet(wanted: RequestedGauntlet, folder: Path, stem: str) -> tuple[StoredMatch, ...]:
    """Check that the result `stem` in a folder shows the submitted verdict. Return its matches, one per matchup.

    Raises StorageError with what is wrong.
    """
    settings = wanted.settings
    result = read_gauntlet(folder / FOLDER / f"{stem}.json")
    recorded = (result.config_key, result.candidate.sha256, result.seed, result.candidate_number, result.games_min)
    if recorded != (str(wanted.key), wanted.candidate, settings.seed, settings.candidate_number, settings.games_min):
        raise StorageError("the result belongs to another gauntlet: its game, candidate, seed or test differs")
    if not all(agent.uses_default_search(wanted.search) for agent in result.agents):
        raise StorageError(f"the gauntlet was not played with the requested search, version {wanted.search}")
    if result.book != OpeningBook.of(wanted.key, settings.book).record:
        raise StorageError("the gauntlet was not played with the requested opening book")
    if result.verdict is not wanted.verdict:
        raise StorageError(
            f"inconsistent result: the stored verdict is {result.verdict}, but {wanted.verdict} was reported"
        )

    expected_opponents = wanted.opponents
    if result.verdict is not SprtOutcome.PASSED:  # a gauntlet stops at the first matchup that is not passed
        expected_opponents = expected_opponents[: len(result.rows)]
    if [(matchup.opponent, matchup.agent.sha256) for matchup in result.rows] != expected_opponents:
        raise StorageError("the candidate did not play all the requested opponents")

    matches = check_gauntlet(result, folder)
    for number, (matchup, match) in enumerate(zip(result.rows, matches, strict=True)):
        _verify_matchup(wanted, number, matchup, match)
    return matches


def _verify_matchup(request: RequestedGauntlet, number: int, matchup: MatchupResult, match: StoredMatch) -> None:
    """Check the test and the openings of a matchup, and that it ended when the test had decided."""
    players = request.key.players
    settings = request.settings
    rule = matchup_rules(players, settings.thresholds)[matchup.opponent]
    test = Sprt(rule.h0, rule.h1, alpha_for_nth_candidate(settings.candidate_number), BETA)
    pairs = (matchup.h0, test.h0), (matchup.h1, test.h1), (matchup.alpha, test.alpha), (matchup.beta, test.beta)
    if matchup.needs is not rule.needs or not all(isclose(*pair, rel_tol=TOLERANCE) for pair in pairs):
        raise StorageError(f"the match against {matchup.opponent} used a different test than requested")

    gauntlet = GameGauntlet(request.key, settings, Path())
    winners = [game.winner for game in match.games]
    openings = gauntlet.openings(number, matchup.opponent)[: len(winners) // players]
    if (match.seed, match.purpose) != (settings.seed, PURPOSE) or not is_complete_chunk(match.games, openings, players):
        raise StorageError(
            f"invalid result: the games against {matchup.opponent} are not the requested ones (their seed, openings "
            "or purpose differ)"
        )

    # The match must end with the first chunk at which the test decides, or else at its cap.
    ends = [last * players for _, last in gauntlet.chunks(matchup.opponent)]
    deciding_ends = (
        end for end in ends
        if end >= settings.games_min
        and test.outcome(count_blocks_by_wins(winners[:end], players, 0)) is not SprtOutcome.UNDECIDED
    )  # fmt: skip
    expected_games = next(deciding_ends, ends[-1])
    if len(winners) != expected_games:
        raise StorageError(
            f"inconsistent result: {len(winners)} games were played against {matchup.opponent}, but the test should "
            f"have ended after {expected_games} games"
        )


def audit_decisions(
    book: OpeningBook,
    matches: Sequence[StoredMatch],
    blocks: Sequence[BlockRange],
    checkers: Callable[[StoredMatch], Mapping[int, DecisionChecker]],
    rng: np.random.Generator,
    limit_s: float = SEARCH_S,
    *,
    has_champion: bool = True,
) -> int:
    """Audit a sample of the games in `blocks`. Return the number of decisions checked.

    The matches share `limit_s` equally, except that the one against a champion gets more.
    Raises StorageError if too many differ.
    """
    audited = 0
    mismatches = 0
    weights = {number: 1 for number, _, _ in blocks if number < len(matches)}
    if has_champion and CHAMPION_MATCHUP in weights:
        weights[CHAMPION_MATCHUP] = CHAMPION_WEIGHT

    for number, match in enumerate(matches):
        game_ranges = [
            (first * match.players, last * match.players) for matchup, first, last in blocks if matchup == number
        ]
        games = [game for i, game in enumerate(match.games) if any(first <= i < last for first, last in game_ranges)]
        count = max(GAMES_MIN, round(AUDITED_SHARE * len(games)))
        sample = [games[i] for i in rng.permutation(len(games))[:count]]
        if not sample:
            continue

        budget_s = limit_s * weights[number] / sum(weights.values())
        counts = recompute_decisions(book, sample, checkers(match), rng, budget_s)
        if counts.mismatches > MISMATCHES_FREE + MISMATCH_SHARE * counts.decisions:
            raise StorageError(
                f"suspicious result: {counts.mismatches} of {counts.decisions} checked decisions in games against "
                f"{match.agents[1].name} differ from what the named players would choose"
            )
        audited += counts.decisions
        mismatches += counts.mismatches

    # Also check the total, because with a slow net each match alone may have too few checked decisions to fail.
    if mismatches > MISMATCHES_FREE + MISMATCH_SHARE * audited:
        raise StorageError(
            f"suspicious result: {mismatches} of {audited} checked decisions differ from what the named players would "
            "choose"
        )
    return audited
