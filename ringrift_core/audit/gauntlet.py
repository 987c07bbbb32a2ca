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
from ringrift_core.evaluation.gate.roles import ABLATIONS, OpponentRole
from ringrift_core.evaluation.gate.sprt import Sprt, SprtOutcome
from ringrift_core.evaluation.gate.thresholds import BETA, alpha_for_nth_candidate, matchup_rules
from ringrift_core.evaluation.gate.verification import TOLERANCE, check_gauntlet
from ringrift_core.evaluation.matches.match_file import StoredMatch, count_blocks_by_wins
from ringrift_core.evaluation.matches.series import is_complete_chunk
from ringrift_core.evaluation.openings import OpeningBook
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import BUILT_IN_PLAYERS, HEURISTIC_V1_DIGEST, UNIFORM_DIGEST
from ringrift_core.search.settings import NEWEST_SEARCH

AUDITED_SHARE = 0.1  # share of the games of a matchup
GAMES_MIN = 8  # games of a matchup that are audited, if it has that many
SEARCH_S = 120.0  # for auditing all matches; large nets on slow machines get through fewer decisions
CHAMPION_MATCHUP, CHAMPION_WEIGHT = 2, 4  # the champion's matchup decides a promotion, so it gets more of that time
MISMATCHES_FREE, MISMATCH_SHARE = 4, 0.006  # what rounding may explain: a fixed number, plus a share of all decisions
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
    verdict: SprtOutcome = SprtOutcome.PASSED  # as it was submitted
    search: int = NEWEST_SEARCH

    @property
    def opponents(self) -> list[tuple[OpponentRole, str]]:
        """The opponents in the order in which they are played."""
        found = [(role, BUILT_IN_PLAYERS[role].sha256) for role in (OpponentRole.RANDOM, OpponentRole.HEURISTIC)]
        if self.champion:
            found.append((OpponentRole.CHAMPION, self.champion))
        else:
            found += [(role, ABLATION_DIGESTS[role]) for role in ablation_roles(self.search)]
        return found + [(OpponentRole.ANCHOR, net) for net in self.anchors]


def verify_gauntlet(wanted: RequestedGauntlet, folder: Path, stem: str) -> tuple[StoredMatch, ...]:
    """Check that the result `stem` in a folder shows the submitted verdict; return its matches, one per matchup.

    StorageError says what is wrong.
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
    due = wanted.opponents
    if all(matchup.opponent not in ABLATIONS for matchup in result.rows):
        # None are stored before finalization. That is no fraud, and afterwards PromotionPolicy refuses such a result.
        due = [(role, sha256) for role, sha256 in due if role not in ABLATIONS]
    if result.verdict is not SprtOutcome.PASSED:
        due = due[: len(result.rows)]
    if [(matchup.opponent, matchup.agent.sha256) for matchup in result.rows] != due:
        raise StorageError("the candidate did not play all the requested opponents")
    matches = check_gauntlet(result, folder)
    for number, (matchup, match) in enumerate(zip(result.rows, matches, strict=True)):
        _verify_matchup(wanted, number, matchup, match)
    return matches


def _verify_matchup(wanted: RequestedGauntlet, number: int, matchup: MatchupResult, match: StoredMatch) -> None:
    """Check the test and the openings of a matchup, and that it ended when the test had decided."""
    players = wanted.key.players
    settings = wanted.settings
    rule = matchup_rules(players, settings.thresholds)[matchup.opponent]
    test = Sprt(rule.h0, rule.h1, alpha_for_nth_candidate(settings.candidate_number), BETA)
    pairs = (matchup.h0, test.h0), (matchup.h1, test.h1), (matchup.alpha, test.alpha), (matchup.beta, test.beta)
    if matchup.needs is not rule.needs or not all(isclose(*pair, rel_tol=TOLERANCE) for pair in pairs):
        raise StorageError(f"the match against {matchup.opponent} used a different test than requested")
    gauntlet = GameGauntlet(wanted.key, settings, Path())
    winners = [game.winner for game in match.games]
    openings = gauntlet.openings(number, matchup.opponent)[: len(winners) // players]
    if (match.seed, match.purpose) != (settings.seed, PURPOSE) or not is_complete_chunk(match.games, openings, players):
        raise StorageError(
            f"invalid result: the games against {matchup.opponent} are not the requested ones (their seed, openings "
            "or purpose differ)"
        )
    ends = [last * players for _, last in gauntlet.chunks(matchup.opponent)]
    decided = (
        end for end in ends
        if end >= settings.games_min
        and test.outcome(count_blocks_by_wins(winners[:end], players, 0)) is not SprtOutcome.UNDECIDED
    )  # fmt: skip
    if len(winners) != (end := next(decided, ends[-1])):
        raise StorageError(
            f"inconsistent result: {len(winners)} games were played against {matchup.opponent}, but the test should "
            f"have ended after {end} games"
        )


def audit_decisions(
    book: OpeningBook,
    matches: Sequence[StoredMatch],
    blocks: Sequence[BlockRange],
    checkers: Callable[[StoredMatch], Mapping[int, DecisionChecker]],
    rng: np.random.Generator,
    limit_s: float = SEARCH_S,
) -> int:
    """Audit a sample of the games in `blocks`; return the number of decisions. StorageError if too many differ."""
    audited = 0
    mismatches = 0
    weights = {i: CHAMPION_WEIGHT if i == CHAMPION_MATCHUP else 1 for i, _, _ in blocks if i < len(matches)}
    for number, match in enumerate(matches):
        own = [(first * match.players, last * match.players) for matchup, first, last in blocks if matchup == number]
        games = [game for i, game in enumerate(match.games) if any(first <= i < last for first, last in own)]
        count = max(GAMES_MIN, round(AUDITED_SHARE * len(games)))
        chosen = [games[i] for i in rng.permutation(len(games))[:count]]
        if not chosen:
            continue
        budget_s = limit_s * weights[number] / sum(weights.values())
        found = recompute_decisions(book, chosen, checkers(match), rng, budget_s)
        if found.mismatches > MISMATCHES_FREE + MISMATCH_SHARE * found.decisions:
            raise StorageError(
                f"suspicious result: {found.mismatches} of {found.decisions} checked decisions in games against "
                f"{match.agents[1].name} differ from what the named players would choose"
            )
        audited = audited + found.decisions
        mismatches = mismatches + found.mismatches
    if mismatches > MISMATCHES_FREE + MISMATCH_SHARE * audited:  # a slow net may have too few in any one match
        raise StorageError(
            f"suspicious result: {mismatches} of {audited} checked decisions differ from what the named players would "
            "choose"
        )
    return audited
