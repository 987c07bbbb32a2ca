"""Lays out a summary as plain text, for terminals and notifications."""

from managers.report.summary.records import ClusterSummary, RentalStage, SummaryStatement
from ringrift_core.evaluation.ratings.estimates import BundledNetResult


def list_statements(summary: ClusterSummary) -> dict[str, SummaryStatement]:
    """Return the answers by their titles. A cluster that has never rented has no cost."""
    has_cost = summary.cost.stage is not RentalStage.NONE or summary.cost.dollars != 0
    statements = {
        "Strength": summary.strength,
        "Progress": summary.progress,
        "Compute": summary.compute,
        "Cost": summary.cost if has_cost else None,
        "Next step": summary.recommendation,
    }
    return {title: statement for title, statement in statements.items() if statement is not None}


def format_win_rate(result: BundledNetResult) -> str:
    """Format a win rate with its 95 % interval. That of the bundled net itself is exact."""
    interval = "" if result.is_bundled_net else f" ({100 * result.low:.0f}-{100 * result.high:.0f})"
    return f"{100 * result.share:.0f} %{interval}"


def format_summary(summary: ClusterSummary) -> str:
    """Format the answers, followed by a line for each game that has a result."""
    lines = []
    for title, statement in list_statements(summary).items():
        lines.append(f"{title}: {statement.text} {statement.detail}".rstrip())
        if statement.command:
            lines.append(f"{statement.command_intro} {statement.command}")
    if any(game.now is not None for game in summary.games):
        lines.append("Wins against the bundled net, with 95 % intervals:")
    for game in summary.games:
        if game.now is not None:
            start = "" if game.then is None else f"{100 * game.then.share:.0f} % to "
            line = f"{game.game}: {start}{format_win_rate(game.now)}, {game.change_text}, {game.trend_text}"
            figures = "" if game.verdict is None else game.verdict.short_figures
            lines.append(f"{line} ({figures})" if figures else line)
    return "\n".join(lines)
