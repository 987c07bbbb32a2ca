"""Renders the summary of a period for a terminal: three answers, then a row for each game."""

from rich.console import Group, RenderableType
from rich.table import Table as Grid
from rich.text import Text

from managers.report.summary.records import ClusterSummary
from managers.report.summary.text import format_win_rate, list_statements
from p2p.cli.views.responsive_table import TerminalTable

WIN_RATE_NOTE = "Wins are against the bundled net, with 95 % intervals; an equal net wins 1 in 2, 3 or 4, by players."
GAIN_NOTE = "Elo is the change in this period. Strangers are players that share no weights with the nets."
COST_NOTE = "The cost is split by each game's time on rented machines."


def render_summary(summary: ClusterSummary) -> RenderableType:
    """Render a whole summary."""
    answers = Grid.grid(padding=(0, 2, 0, 0))
    answers.add_column(style="dim", no_wrap=True)
    answers.add_column(overflow="fold")
    answers.add_row("Period", Text(summary.period_text))
    for title, statement in list_statements(summary).items():
        is_problem = summary.recommendation.action == "fix" and statement.text == summary.recommendation.text
        style = "bold red" if is_problem else "bold"
        answers.add_row(title, Text.assemble((statement.text, style), " ", statement.detail))
        if statement.command:
            answers.add_row("", Text(f"{statement.command_intro}\n  {statement.command}"))
    if all(game.now is None for game in summary.games):
        return Group(answers, "")

    has_costs = any(game.dollars is not None for game in summary.games)
    notes = [WIN_RATE_NOTE, GAIN_NOTE, COST_NOTE] if has_costs else [WIN_RATE_NOTE, GAIN_NOTE]
    return Group(answers, "", _render_games(summary), Text("\n".join(notes), "dim"), "")


def _render_games(summary: ClusterSummary) -> TerminalTable:
    headings = ("game", "wins then", "wins now", "result", "new champions", "cost", "trend")
    table = TerminalTable(*headings, right={"new champions", "cost"})
    for game in summary.games:
        figures = game.verdict and game.verdict.short_figures
        table.add_row(
            game.game,
            None if game.then is None else format_win_rate(game.then),
            None if game.now is None else format_win_rate(game.now),
            [game.change_text, figures] if figures else game.change_text,
            game.new_champions,
            None if game.dollars is None else f"${game.dollars:,.2f}",
            game.trend_text,
        )
    return table
