"""Decides whether a candidate becomes champion, from nothing but its stored gauntlet and the current state.

A decision is valid against one champion only and names it, so that the caller can compare and set. Anything missing or
inconsistent is a refusal with a reason, never an exception. `check_gauntlet` verifies the games themselves.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum

from ringrift_core.errors import InvalidArgumentError, RulesError
from ringrift_core.evaluation.elo_conversion import PLAYERS
from ringrift_core.evaluation.gate import thresholds as win_rates
from ringrift_core.evaluation.gate.gauntlet_result import GauntletResult, MatchupResult
from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.evaluation.gate.sprt import Sprt, SprtOutcome
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import BUILT_IN_PLAYERS, NET_SIMS, UNIFORM_DIGEST

ROUNDING = 1e-9  # tolerance for shares and rates that another machine computed
FORCED_PREFIX = "forced: "  # before the user's own reason


@dataclass(frozen=True, slots=True)
class PresentState:
    """The state at the time of a decision."""

    key: ConfigKey
    champion: str | None  # sha256
    rules_digest: str
    blocked: frozenset[str] = frozenset()
    stores_ablations: bool = True  # False until an upgraded cluster is finalized


class PromotionKind(Enum):
    """The cause of a promotion: a passed gate, or a user's request."""

    GATE = "gate"
    MANUAL = "manual"


@dataclass(frozen=True, slots=True)
class PromotionDecision:
    """A decision with its reason; carry it out only while `replaces` is still the champion."""

    promoted: bool
    reason: str
    kind: PromotionKind
    key: ConfigKey
    candidate: str
    replaces: str | None


class PromotionPolicy:
    """Decides about promotions, without side effects. InvalidArgumentError for thresholds that are out of range."""

    def __init__(self, thresholds: win_rates.GateThresholds = win_rates.DEFAULT_THRESHOLDS) -> None:
        self._rules = {players: win_rates.matchup_rules(players, thresholds) for players in PLAYERS}

    def decide(self, result: GauntletResult, present: PresentState) -> PromotionDecision:
        """Promote unless there is an objection; the reason names the first one."""
        refusal = next(self._refusal_reasons(result, present), None)
        played = sum(matchup.games for matchup in result.rows)
        return PromotionDecision(
            promoted=refusal is None,
            reason=refusal or f"passed against {len(result.rows)} opponents in {played} games",
            kind=PromotionKind.GATE,
            key=ConfigKey.parse(result.config_key),
            candidate=result.candidate.sha256,
            replaces=present.champion,
        )

    def force(
        self, key: ConfigKey, candidate: str, rules_digest: str, present: PresentState, reason: str
    ) -> PromotionDecision:
        """Promote at a user's request: without a gauntlet, even a blocked digest, but not for another game or rules.

        InvalidArgumentError without a reason.
        """
        if not reason.strip():
            raise InvalidArgumentError("a forced promotion needs a reason")
        refusal = _find_state_conflict(key, candidate, rules_digest, present)
        return PromotionDecision(
            promoted=refusal is None,
            reason=refusal or f"{FORCED_PREFIX}{reason}",
            kind=PromotionKind.MANUAL,
            key=key,
            candidate=candidate,
            replaces=present.champion,
        )

    def _refusal_reasons(self, result: GauntletResult, present: PresentState) -> Iterator[str]:
        key = ConfigKey.parse(result.config_key)
        candidate = result.candidate
        foreign = _find_state_conflict(key, candidate.sha256, result.rules_digest, present)
        if foreign is not None:
            yield foreign
        if candidate.sha256 in present.blocked:
            yield f"{candidate.sha256} is blocked"
        if candidate.sims != NET_SIMS:
            yield f"tested with {candidate.sims} simulations, but the gate requires {NET_SIMS}"
        if not all(agent.uses_default_search(candidate.search) for agent in result.agents):
            yield "the gate requires the same search version for all nets, without search options"
        if not result.rows:
            yield "the gauntlet has no games"
        alpha = win_rates.alpha_for_nth_candidate(result.candidate_number)
        for matchup in result.rows:
            yield from _matchup_refusal_reasons(matchup, self._rules[key.players][matchup.opponent], alpha)
        yield from _wrong_opponent_reasons(result, present)


def _matchup_refusal_reasons(matchup: MatchupResult, rule: win_rates.MatchupTestSpec, alpha: float) -> Iterator[str]:
    who = f"against {matchup.opponent} {matchup.agent.sha256[:16]}"
    score = f"{matchup.share:.1%} of {matchup.games} games"
    if not matchup.games or not any(matchup.blocks):
        yield f"no games {who}"
    if matchup.needs is not rule.needs:
        yield f"{who} the gate requires the pass rule '{rule.needs}', but the gauntlet used '{matchup.needs}'"
    if matchup.outcome is SprtOutcome.FAILED:
        yield f"failed {who}: {score}"
    if not matchup.passes:
        yield f"undecided {who}: {score}"
    if _is_test_too_lenient(matchup, rule, alpha):
        yield (
            f"tested {who} with H0 {matchup.h0:.4f}, H1 {matchup.h1:.4f}, alpha {matchup.alpha:.6f}, beta "
            f"{matchup.beta:.6f}, which is too lenient; the gate requires {rule.h0:.4f}, {rule.h1:.4f}, "
            f"{alpha:.6f}, {win_rates.BETA:.6f}"
        )
    found = _recompute_outcome(matchup)
    if matchup.outcome is not found:
        shown = f"the result of {score} is {found}" if found else f"{score} are not a complete test"
        yield f"inconsistent result {who}: recorded as {matchup.outcome}, but {shown}"
    known = BUILT_IN_PLAYERS.get("heuristic" if matchup.opponent is OpponentRole.NO_SOLVER else matchup.opponent)
    if known is not None and (matchup.agent.sha256, matchup.agent.sims) != (known.sha256, None):
        yield (
            f"wrong opponent: {matchup.agent.sha256[:16]} played as {matchup.opponent}, but is not the built-in "
            "player of that name"
        )
    if matchup.opponent is OpponentRole.NO_NET and matchup.agent.sha256 != UNIFORM_DIGEST:
        yield f"wrong opponent: {matchup.agent.sha256[:16]} played as {matchup.opponent.label}"
    if known is None and matchup.agent.sims != NET_SIMS:
        yield f"tested {who} with {matchup.agent.sims} simulations for that opponent, but the gate requires {NET_SIMS}"


def _is_test_too_lenient(matchup: MatchupResult, rule: win_rates.MatchupTestSpec, alpha: float) -> bool:
    if rule.needs is win_rates.PassRule.PROOF:
        return matchup.h0 < rule.h0 - ROUNDING or matchup.alpha > alpha + ROUNDING
    return matchup.h1 < rule.h1 - ROUNDING or matchup.beta < win_rates.BETA - ROUNDING


def _recompute_outcome(matchup: MatchupResult) -> SprtOutcome | None:
    """Repeat the test of a matchup on its blocks; None when its parameters are invalid."""
    try:
        return Sprt(matchup.h0, matchup.h1, matchup.alpha, matchup.beta).outcome(matchup.blocks)
    except RulesError:
        return None


def _wrong_opponent_reasons(result: GauntletResult, present: PresentState) -> Iterator[str]:
    met = [matchup.opponent for matchup in result.rows]
    needed = [OpponentRole.RANDOM, OpponentRole.HEURISTIC]
    if present.champion is not None:
        needed.append(OpponentRole.CHAMPION)
    for role in needed:
        if met.count(role) != 1:
            yield f"the gauntlet has {met.count(role)} matches against {role}, but exactly one is needed"
    champion = result.champion.sha256 if result.champion else None
    if champion != present.champion:
        yield (
            f"the gauntlet is out of date: it was against the champion {_short_digest(champion)}, but the champion is "
            f"now {_short_digest(present.champion)}"
        )
    if present.stores_ablations and not result.isolates_net:
        yield "a first champion must beat the search without a net, which this gauntlet did not test; play it again"


def _find_state_conflict(key: ConfigKey, candidate: str, rules_digest: str, present: PresentState) -> str | None:
    if key != present.key:
        return f"a net for {key} cannot be champion of {present.key}"
    if rules_digest != present.rules_digest:
        theirs = _short_digest(rules_digest)
        ours = _short_digest(present.rules_digest)
        return f"the candidate or its gauntlet was made for rules {theirs}, but this version uses {ours}"
    return f"{_short_digest(candidate)} is already champion" if candidate == present.champion else None


def _short_digest(digest: str | None) -> str:
    return "none" if digest is None else digest[:16]
