"""Decides whether a candidate becomes champion, from nothing but its stored gauntlet and the current state.

A decision is valid against one champion only and names it, so that the caller can compare and set. Anything missing or
inconsistent is a refusal with a reason, never an exception. `check_gauntlet` verifies the games themselves.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum

from ringrift_core.errors import InvalidArgumentError, RulesError
from ringrift_core.evaluation.elo_conversion import PLAYERS
from ringrift_core.evaluation.gate.gauntlet_result import GauntletResult, MatchupResult
from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.evaluation.gate.sprt import Sprt, SprtOutcome
from ringrift_core.evaluation.gate.thresholds import (
    BETA,
    DEFAULT_THRESHOLDS,
    GateThresholds,
    MatchupTestSpec,
    PassRule,
    alpha_for_nth_candidate,
    matchup_rules,
)
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import BUILT_IN_PLAYERS, NET_SIMS, UNIFORM_DIGEST

ROUNDING = 1e-9  # tolerance for shares and rates that another machine computed


@dataclass(frozen=True, slots=True)
class PresentState:
    """The state at the time of a decision."""

    key: ConfigKey
    champion: str | None  # sha256
    rules_digest: str
    blocked: frozenset[str] = frozenset()
    sims: int | None = None  # the simulations that all nets must have played with; None: NET_SIMS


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
    """Decides about promotions, without side effects.

    Raises InvalidArgumentError for thresholds that are out of range.
    """

    def __init__(self, thresholds: GateThresholds = DEFAULT_THRESHOLDS) -> None:
        self._rules = {players: matchup_rules(players, thresholds) for players in PLAYERS}

    def decide(self, result: GauntletResult, present: PresentState) -> PromotionDecision:
        """Decide whether a gauntlet's result promotes its candidate. A refusal gives the first objection."""
        refusal = next(self._refusal_reasons(result, present), None)
        games = sum(matchup.games for matchup in result.rows)
        return PromotionDecision(
            promoted=refusal is None,
            reason=refusal or f"passed against {len(result.rows)} opponents in {games} games",
            kind=PromotionKind.GATE,
            key=ConfigKey.parse(result.config_key),
            candidate=result.candidate.sha256,
            replaces=present.champion,
        )

    def force(
        self, key: ConfigKey, candidate: str, rules_digest: str, present: PresentState, reason: str
    ) -> PromotionDecision:
        """Decide on a promotion that a user has requested, without a gauntlet.

        A blocked digest is accepted, but a net for another game or other rules is not. Raises InvalidArgumentError if
        the reason is empty.
        """
        if not reason.strip():
            raise InvalidArgumentError("a forced promotion needs a reason")
        refusal = _find_state_conflict(key, candidate, rules_digest, present)
        return PromotionDecision(
            promoted=refusal is None,
            reason=refusal or reason,
            kind=PromotionKind.MANUAL,
            key=key,
            candidate=candidate,
            replaces=present.champion,
        )

    def _refusal_reasons(self, result: GauntletResult, present: PresentState) -> Iterator[str]:
        key = ConfigKey.parse(result.config_key)
        candidate = result.candidate
        conflict = _find_state_conflict(key, candidate.sha256, result.rules_digest, present)
        if conflict is not None:
            yield conflict
        if candidate.sha256 in present.blocked:
            yield f"{candidate.sha256} is blocked"
        sims = present.sims or NET_SIMS
        if candidate.sims != sims:
            yield f"tested with {candidate.sims} simulations, but the gate requires {sims}"
        if not all(agent.uses_default_search(candidate.search) for agent in result.agents):
            yield "the gate requires the same search version for all nets, without search options"
        if not result.rows:
            yield "the gauntlet has no games"

        alpha = alpha_for_nth_candidate(result.candidate_number)
        for matchup in result.rows:
            yield from _matchup_refusal_reasons(matchup, self._rules[key.players][matchup.opponent], alpha, sims)
        yield from _wrong_opponent_reasons(result, present)


def _matchup_refusal_reasons(matchup: MatchupResult, rule: MatchupTestSpec, alpha: float, sims: int) -> Iterator[str]:
    """Yield every reason why a matchup does not satisfy the gate's rule for its opponent."""
    against_text = f"against {matchup.opponent} {matchup.agent.sha256[:16]}"
    score = f"{matchup.share:.1%} of {matchup.games} games"
    if not matchup.games or not any(matchup.blocks):
        yield f"no games {against_text}"
    if matchup.needs is not rule.needs:
        yield f"{against_text} the gate requires the pass rule '{rule.needs}', but the gauntlet used '{matchup.needs}'"
    if matchup.outcome is SprtOutcome.FAILED:
        yield f"failed {against_text}: {score}"
    if not matchup.passes:
        yield f"undecided {against_text}: {score}"

    # The recorded test must be at least as strict as the gate's, and give the recorded outcome.
    if _is_test_too_lenient(matchup, rule, alpha):
        yield (
            f"tested {against_text} with H0 {matchup.h0:.4f}, H1 {matchup.h1:.4f}, alpha {matchup.alpha:.6f}, beta "
            f"{matchup.beta:.6f}, which is too lenient; the gate requires {rule.h0:.4f}, {rule.h1:.4f}, "
            f"{alpha:.6f}, {BETA:.6f}"
        )
    outcome = _recompute_outcome(matchup)
    if matchup.outcome is not outcome:
        detail = f"the result of {score} is {outcome}" if outcome else f"{score} are not a complete test"
        yield f"inconsistent result {against_text}: recorded as {matchup.outcome}, but {detail}"

    # The opponent must be the player that its role calls for.
    built_in = BUILT_IN_PLAYERS.get("heuristic" if matchup.opponent is OpponentRole.NO_SOLVER else matchup.opponent)
    if built_in is not None and (matchup.agent.sha256, matchup.agent.sims) != (built_in.sha256, None):
        yield (
            f"wrong opponent: {matchup.agent.sha256[:16]} played as {matchup.opponent}, but is not the built-in "
            "player of that name"
        )
    if matchup.opponent is OpponentRole.NO_NET and matchup.agent.sha256 != UNIFORM_DIGEST:
        yield f"wrong opponent: {matchup.agent.sha256[:16]} played as {matchup.opponent.label}"
    if built_in is None and matchup.agent.sims != sims:
        yield (
            f"tested {against_text} with {matchup.agent.sims} simulations for that opponent, but the gate "
            f"requires {sims}"
        )


def _is_test_too_lenient(matchup: MatchupResult, rule: MatchupTestSpec, alpha: float) -> bool:
    if rule.needs is PassRule.PROOF:
        return matchup.h0 < rule.h0 - ROUNDING or matchup.alpha > alpha + ROUNDING
    # Here only a proven loss fails. A lower H1 or a smaller beta would make a loss harder to prove.
    return matchup.h1 < rule.h1 - ROUNDING or matchup.beta < BETA - ROUNDING


def _recompute_outcome(matchup: MatchupResult) -> SprtOutcome | None:
    """Repeat the test of a matchup on its blocks. Return None when its parameters are invalid."""
    try:
        return Sprt(matchup.h0, matchup.h1, matchup.alpha, matchup.beta).outcome(matchup.blocks)
    except RulesError:
        return None


def _wrong_opponent_reasons(result: GauntletResult, present: PresentState) -> Iterator[str]:
    played_roles = [matchup.opponent for matchup in result.rows]
    required_roles = [OpponentRole.RANDOM, OpponentRole.HEURISTIC]
    if present.champion is not None:
        required_roles.append(OpponentRole.CHAMPION)
    for role in required_roles:
        if played_roles.count(role) != 1:
            yield f"the gauntlet has {played_roles.count(role)} matches against {role}, but exactly one is needed"

    champion = result.champion.sha256 if result.champion else None
    if champion != present.champion:
        yield (
            f"the gauntlet is out of date: it was against the champion {_short_digest(champion)}, but the champion is "
            f"now {_short_digest(present.champion)}"
        )
    if not result.isolates_net:
        yield "a first champion must beat the search without a net, which this gauntlet did not test; play it again"


def _find_state_conflict(key: ConfigKey, candidate: str, rules_digest: str, present: PresentState) -> str | None:
    """Return why a net cannot become champion whatever its strength, or None if it can."""
    if key != present.key:
        return f"a net for {key} cannot be champion of {present.key}"
    if rules_digest != present.rules_digest:
        candidate_rules = _short_digest(rules_digest)
        own_rules = _short_digest(present.rules_digest)
        return f"the candidate or its gauntlet was made for rules {candidate_rules}, but this version uses {own_rules}"
    return f"{_short_digest(candidate)} is already champion" if candidate == present.champion else None


def _short_digest(digest: str | None) -> str:
    return "none" if digest is None else digest[:16]
