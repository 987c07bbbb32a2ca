"""The shortest valid gauntlet result, from a match that is played once for all tests."""

from ringrift_core.evaluation.gate.gauntlet import build_matchup_result
from ringrift_core.evaluation.gate.gauntlet_result import GauntletResult, SearchParameters
from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.evaluation.gate.sprt import Sprt
from ringrift_core.evaluation.gate.thresholds import matchup_rules
from ringrift_core.records.result_files import record_stem
from tests.unit.evaluation.match_fixtures import NOW, stored_match


def short_match():
    return stored_match("hex8_2p", 1)


def matchup(blocks, stem="0" * 16, role=OpponentRole.RANDOM):
    return build_matchup_result(matchup_rules(2)[role], short_match().agents[1], Sprt(0.5, 0.6), blocks, stem)


def short_gauntlet(**changes):
    """Greedy against random, undecided after the two games of `short_match`."""
    match = short_match()
    fields = {
        "config_key": match.config_key,
        "candidate": match.agents[0],
        "candidate_number": 1,
        "search": SearchParameters(considered=16, visit_weight=50, value_weight=1),
        "book": match.book,
        "seed": match.seed,
        "games_min": 2,
        "rows": [matchup(match.blocks_by_wins(), record_stem(match))],
        "verdict": "undecided",
        "reason": "too few games",
        "created_at": NOW,
    }
    return GauntletResult(**fields | changes)
