"""Promotion: only a complete, passed, present gauntlet promotes; everything else is refused and says why."""

import re
import subprocess
import sys
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import ValidationError

from ringrift_core.errors import RulesError
from ringrift_core.evaluation.gate.gauntlet import build_matchup_result
from ringrift_core.evaluation.gate.gauntlet_result import (
    GauntletResult,
    MatchupResult,
    SearchParameters,
    overall_verdict,
)
from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.evaluation.gate.sprt import Sprt, SprtOutcome
from ringrift_core.evaluation.gate.thresholds import GateThresholds, PassRule, alpha_for_nth_candidate, matchup_rules
from ringrift_core.evaluation.matches.match_file import OpeningBookRef
from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.factory import load_agent
from ringrift_core.players.match_agent import MatchAgent
from ringrift_core.registry.promotion_policy import PresentState, PromotionKind, PromotionPolicy
from tests.unit.evaluation.match_fixtures import NOW

KEY, OTHER_KEY = ConfigKey.parse("hex8_2p"), ConfigKey.parse("hex8_3p")
CANDIDATE, CHAMPION, OTHER, RULES = "c" * 64, "b" * 64, "d" * 64, Game.RULES_DIGEST
STEMS = {role: f"{number:016x}" for number, role in enumerate(OpponentRole)}


def net(sha256: str, sims: int = 64) -> MatchAgent:
    return MatchAgent(name="net", sha256=sha256, sims=sims, version=1)


AGENTS = {
    OpponentRole.RANDOM: load_agent("random", KEY).identity,
    OpponentRole.HEURISTIC: load_agent("heuristic", KEY).identity,
    OpponentRole.NO_SOLVER: load_agent("heuristic", KEY).identity,
    OpponentRole.NO_NET: load_agent("random:64:search=1", KEY).identity,
    OpponentRole.CHAMPION: net(CHAMPION),
    OpponentRole.ANCHOR: net(OTHER),
}


def row(
    role: OpponentRole, blocks: tuple[int, ...], thresholds: GateThresholds | None = None, **changes: Any
) -> MatchupResult:
    """A row as a gauntlet makes it; `changes` pass the checks of the record."""
    rule = matchup_rules(len(blocks) - 1, thresholds or GateThresholds())[role]
    test = Sprt(rule.h0, rule.h1, alpha_for_nth_candidate(1))
    return build_matchup_result(rule, AGENTS[role], test, blocks, STEMS[role]).model_copy(update=changes)


def gauntlet(*rows: MatchupResult, **changes: Any) -> GauntletResult:
    """A gauntlet of these rows, past the checks of the record."""
    book = OpeningBookRef(name="book", sha256="0" * 64)
    search = SearchParameters(considered=16, visit_weight=50.0, value_weight=0.1)
    first = row(OpponentRole.RANDOM, (0, 2, 60))
    return GauntletResult(
        config_key=str(KEY),
        candidate=net(CANDIDATE),
        candidate_number=1,
        search=search,
        book=book,
        seed=1,
        games_min=50,
        rows=(first,),
        verdict=SprtOutcome.PASSED,
        reason="reason",
        created_at=NOW,
    ).model_copy(update={"rows": rows, "verdict": overall_verdict(rows) if rows else SprtOutcome.PASSED} | changes)


RANDOM, HEURISTIC = row(OpponentRole.RANDOM, (0, 2, 60)), row(OpponentRole.HEURISTIC, (2, 30, 88))
PREVIOUS, ANCHOR = row(OpponentRole.CHAMPION, (20, 140, 90)), row(OpponentRole.ANCHOR, (50, 105, 45))
PASSED = (RANDOM, HEURISTIC, PREVIOUS)
RESULT = gauntlet(*PASSED, ANCHOR)
PRESENT = PresentState(KEY, CHAMPION, RULES)
POLICY = PromotionPolicy()


def other(old: MatchupResult, **changes: Any) -> GauntletResult:
    """The passed gauntlet with one row told otherwise."""
    return gauntlet(*[each.model_copy(update=changes) if each is old else each for each in RESULT.rows])


def test_a_complete_gauntlet_promotes_and_names_what_is_replaced():
    assert [each.outcome for each in RESULT.rows] == ["passed", "passed", "passed", "undecided"]
    decision = POLICY.decide(RESULT, PRESENT)
    assert (decision.promoted, decision.kind, decision.reason) == (
        True,
        PromotionKind.GATE,
        "passed against 4 opponents in 1264 games",
    )
    assert (decision.key, decision.candidate, decision.replaces) == (KEY, CANDIDATE, CHAMPION)
    assert POLICY.decide(GauntletResult.model_validate_json(RESULT.model_dump_json()), PRESENT) == decision


def test_the_first_net_of_a_configuration_must_pass_the_ablations_of_its_search():
    def is_promoted(*ablations, search=2):
        candidate = net(CANDIDATE).model_copy(update={"search": search})
        result = gauntlet(RANDOM, HEURISTIC, *ablations, candidate=candidate)
        return POLICY.decide(result, replace(PRESENT, champion=None)).promoted

    def no_net(player):
        return row(OpponentRole.NO_NET, (2, 30, 88), agent=load_agent(player, KEY).identity)

    no_solver = row(OpponentRole.NO_SOLVER, (2, 30, 88))
    assert is_promoted(no_solver, no_net("random:64"))
    assert is_promoted(no_net("random:64:search=1"), search=1)
    assert not is_promoted(search=1)
    assert not is_promoted(no_solver)
    assert not is_promoted(no_net("random:64"))
    for other_player in "random:8", "random:64:search=1", "random:64:solver_effort=0", "heuristic:64":
        assert not is_promoted(no_solver, no_net(other_player))


def test_a_net_of_four_players_is_judged_by_its_own_thresholds():
    key = ConfigKey.parse("hex8_4p")
    rows = row(OpponentRole.RANDOM, (0, 0, 1, 8, 30)), row(OpponentRole.HEURISTIC, (0, 5, 25, 25, 10))
    no_net = row(OpponentRole.NO_NET, (0, 5, 25, 25, 10))
    present = PresentState(key, None, RULES)
    assert POLICY.decide(gauntlet(*rows, no_net, config_key=str(key)), present).promoted


@pytest.mark.parametrize(
    ("result", "present", "reason"),
    [
        (gauntlet(), PRESENT, "the gauntlet has no games"),
        (other(ANCHOR, games=0, blocks=(0, 0, 0)), PRESENT, "no games against anchor"),
        (other(ANCHOR, blocks=(0, 0, 0)), PRESENT, "no games against anchor"),
        (gauntlet(HEURISTIC, PREVIOUS), PRESENT, "0 matches against random, but exactly one is needed"),
        (gauntlet(RANDOM, PREVIOUS), PRESENT, "0 matches against heuristic, but exactly one is needed"),
        (gauntlet(RANDOM, HEURISTIC), PRESENT, "0 matches against champion, but exactly one is needed"),
        (gauntlet(RANDOM, RANDOM, HEURISTIC, PREVIOUS), PRESENT, "2 matches against random"),
        (RESULT, replace(PRESENT, key=OTHER_KEY), "a net for hex8_2p cannot be champion of hex8_3p"),
        (RESULT, replace(PRESENT, rules_digest=OTHER), f"made for rules {RULES[:16]}, but this version uses dddd"),
        (RESULT, replace(PRESENT, champion=OTHER), "out of date: .* bbbb.*, but the champion is now .*dddd"),
        (RESULT, replace(PRESENT, champion=None), "out of date: .* bbbb.*, but the champion is now none"),
        (RESULT, replace(PRESENT, blocked=frozenset({CANDIDATE})), "cccc.* is blocked"),
        (RESULT, replace(PRESENT, champion=CANDIDATE), "is already champion"),
        (gauntlet(*PASSED, candidate=net(CANDIDATE, 800)), PRESENT, "tested with 800 simulations, .* requires 64"),
        (other(PREVIOUS, agent=net(CHAMPION, 0)), PRESENT, "against champion bbbb.* with 0 simulations"),
        (other(RANDOM, agent=net(OTHER)), PRESENT, "dddd.* played as random, but is not the built-in"),
        (other(HEURISTIC, agent=AGENTS[OpponentRole.RANDOM]), PRESENT, "played as heuristic, but is not the built-in"),
        (
            gauntlet(RANDOM, HEURISTIC, row(OpponentRole.CHAMPION, (40, 110, 60))),
            PRESENT,
            r"undecided against champion bbbb.*: 54.8% of 420 games",
        ),
        (gauntlet(RANDOM, row(OpponentRole.HEURISTIC, (40, 60, 10))), PRESENT, "failed against heuristic"),
        (gauntlet(*PASSED, row(OpponentRole.ANCHOR, (120, 60, 20))), PRESENT, "failed against anchor"),
        (other(RANDOM, needs=PassRule.NO_DISPROOF), PRESENT, "pass rule 'proof', but .* used 'no disproof'"),
        (other(RANDOM, h0=0.5), PRESENT, "tested against random .* with H0 0.5000, .*; the gate requires 0.8500"),
        (other(PREVIOUS, alpha=0.05), PRESENT, "alpha 0.050000, .*; the gate requires .* 0.030396"),
        (other(ANCHOR, h1=0.46), PRESENT, "tested against anchor .* H1 0.4600"),
        (other(ANCHOR, beta=1e-6), PRESENT, "beta 0.000001"),
        (other(RANDOM, h0=0.95), PRESENT, "inconsistent .* random .* passed, but .* not a complete test"),
        (other(HEURISTIC, blocks=(20, 60, 40)), PRESENT, "inconsistent .* heuristic .* passed, but"),
        (other(ANCHOR, h0=1e-20), PRESENT, "inconsistent .* anchor .* not a complete test"),
        (gauntlet(*PASSED, ANCHOR, candidate_number=2), PRESENT, "the gate requires .* 0.007599"),
    ],
)  # fmt: skip
def test_what_is_missing_stale_or_doubtful_is_refused_with_its_reason(result, present, reason):
    decision = POLICY.decide(result, present)
    assert not decision.promoted
    assert re.search(reason, decision.reason), decision.reason


def test_no_rows_and_rows_without_games_are_not_even_read():
    for lie in ({"rows": ()}, {"rows": (RANDOM.model_copy(update={"games": 0}), HEURISTIC)}):
        with pytest.raises(ValidationError):
            GauntletResult.model_validate_json(RESULT.model_copy(update=lie).model_dump_json())


def test_thresholds_are_settings_and_a_gauntlet_below_them_is_refused():
    strict = PromotionPolicy(GateThresholds(heuristic=0.7))
    assert "against heuristic" in strict.decide(RESULT, PRESENT).reason
    proven = row(OpponentRole.HEURISTIC, (2, 30, 88), GateThresholds(heuristic=0.7))
    for policy in (strict, POLICY):
        assert policy.decide(gauntlet(RANDOM, proven, PREVIOUS), PRESENT).promoted
    with pytest.raises(RulesError, match="threshold"):
        PromotionPolicy(GateThresholds(random=1 - 2e-16))


def test_force_promotes_without_games_and_also_what_is_blocked_but_not_another_game_or_other_rules():
    blocked = replace(PRESENT, blocked=frozenset({CANDIDATE}))
    decision = POLICY.force(KEY, CANDIDATE, RULES, blocked, "the gate is down")
    assert (decision.promoted, decision.kind, decision.reason) == (
        True,
        PromotionKind.MANUAL,
        "the gate is down",
    )
    assert not POLICY.force(OTHER_KEY, CANDIDATE, RULES, PRESENT, "why").promoted
    assert not POLICY.force(KEY, CANDIDATE, OTHER, PRESENT, "why").promoted
    assert not POLICY.force(KEY, CHAMPION, RULES, PRESENT, "why").promoted
    with pytest.raises(RulesError, match="reason"):
        POLICY.force(KEY, CANDIDATE, RULES, PRESENT, " ")


def test_the_registry_is_imported_without_torch():
    code = "import sys, ringrift_core.registry; sys.exit('torch' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


lies = st.fixed_dictionaries(
    {},
    optional={
        "opponent": st.sampled_from(OpponentRole),
        "agent": st.sampled_from([*AGENTS.values(), net(CHAMPION, 16)]),
        "blocks": st.tuples(*[st.integers(0, 200)] * 3),
        "h0": st.floats(0, 1),
        "h1": st.floats(0, 1),
        "alpha": st.floats(0, 1),
        "beta": st.floats(0, 1),
        "outcome": st.sampled_from(SprtOutcome),
        "needs": st.sampled_from(PassRule),
    },
)


@given(
    st.lists(
        st.builds(lambda one, lie: one.model_copy(update=lie), st.sampled_from([*PASSED, ANCHOR]), st.just({}) | lies),
        max_size=6,
    ),
    st.sampled_from([str(KEY), str(OTHER_KEY)]),
    st.sampled_from([CANDIDATE, CHAMPION]),
    st.sampled_from([RULES, OTHER]),
)
def test_whatever_the_gauntlet_a_promotion_has_every_proof(rows, key, candidate, rules):
    result = gauntlet(*rows, config_key=key, candidate=net(candidate), rules_digest=rules)
    decision = POLICY.decide(result, PRESENT)
    assert decision.reason
    if decision.promoted:
        assert (key, candidate, rules) == (str(KEY), CANDIDATE, RULES)
        proven = {
            each.opponent
            for each in rows
            if Sprt(each.h0, each.h1, each.alpha, each.beta).outcome(each.blocks) is SprtOutcome.PASSED
            and each.h0 >= matchup_rules(2)[each.opponent].h0 - 1e-9
        }
        assert proven >= {OpponentRole.RANDOM, OpponentRole.HEURISTIC, OpponentRole.CHAMPION}
        assert all(each.outcome is not SprtOutcome.FAILED for each in rows)
