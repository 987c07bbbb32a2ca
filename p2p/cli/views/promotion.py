"""Formats the result of a promotion for a terminal."""

from managers.promotion.records import PromotionResult
from managers.state.records.tasks import AblationResult, OpponentResult
from ringrift_core.evaluation.ratings.estimates import EloScale, format_elo

TABLE_HEADER = f"{'opponent':22} {'games':>6} {'wins':>6} {'share':>7}  {'95 %':15} outcome"


def format_result_summary(result: PromotionResult) -> str:
    """Summarise the result of a promotion in one line."""
    rates = ", ".join(f"{rate:.1%} against {opponent}" for opponent, rate in result.win_rates.items())
    verdict = "promoted" if result.promoted else f"not promoted: {result.failure_reason}"
    if result.promoted and result.failure_reason:
        verdict = result.failure_reason
    if result.dry_run:
        failure_text = f"dry run: would not be promoted: {result.failure_reason}"
        verdict = "dry run: would be promoted" if result.passed else failure_text
    return f"{result.game} {(result.sha256 or '')[:16]}: {verdict}" + (f" ({rates})" if rates else "")


def format_result(result: PromotionResult) -> str:
    """Format the result of a promotion as text."""
    lines = [TABLE_HEADER] if result.met else []
    matchups: dict[str, OpponentResult | AblationResult] = dict(zip(result.win_rates, result.met, strict=True))
    matchups |= {ablation.opponent: ablation for ablation in result.ablations}
    for name, matchup in matchups.items():
        bounds = f"{matchup.low:.1%}-{matchup.high:.1%}"
        lines.append(
            f"{name:22} {matchup.games:6} {matchup.wins:6} {matchup.share:7.1%}  {bounds:15} {matchup.outcome}"
        )
    if result.vs_bundled is not None:
        lines.append(f"The net {result.vs_bundled.summary}")
    if result.elo is not None:
        scale: EloScale = "old" if result.vs_bundled is None else "ladder"
        lines.append(f"Elo {format_elo(result.elo, result.elo_margin, result.elo_bound, scale)}")
    lines.append(format_result_summary(result.model_copy(update={"win_rates": {}})))
    lines += [text for text in (result.canonical_path, result.remark) if text]
    return "\n".join(lines)
