"""Renders the summary of a period for a terminal: its statements, then a row for each game."""

from rich.console import Group, RenderableType
from rich.table import Table as Grid
from rich.text import Text

from managers.report.summary.records import ClusterSummary, GameSummary, LearningTrend, SummaryStatement
from managers.report.summary.text import format_win_rate, list_statements
from p2p.cli.program_paths import add_program_paths, locate_program
from p2p.cli.views.responsive_table import TerminalTable

TITLE_WIDTH = 11
WIN_RATE_NOTE = "Wins are against the bundled net, with 95 % intervals; an equal net wins 1 in 2, 3 or 4, by players."
GAIN_NOTE = "Elo is the change in this period. Strangers are players that share no weights with the nets."
COST_NOTE = "The cost is split by each game's time on rented machines."


def render_summary(summary: ClusterSummary) -> RenderableType:
    """Render a whole summary. Print it with `crop=False`, because its commands are not wrapped."""
    games = summary.games
    if len(games) == 1 and games[0].step_text in {"", "untested net"} and summary.progress is not None:
        return render_statements(summary)  # for the only game of a stopped node, they leave nothing to add

    has_figures = any(game.verdict is not None and game.verdict.short_figures for game in games)
    notes = {
        WIN_RATE_NOTE: any(map(_format_wins, games)),
        GAIN_NOTE: has_figures,
        COST_NOTE: any(game.dollars is not None for game in games),
    }
    shown_notes = [Text(note, "dim") for note, applies in notes.items() if applies]
    return Group(render_statements(summary), "", render_games(summary), *shown_notes)


def render_statements(summary: ClusterSummary, *, is_brief: bool = False, has_commands: bool = True) -> RenderableType:
    """Render the statements. Brief ones have only the details that are a forecast or a remedy."""
    parts = [_render_titled("Period", Text(summary.period_text))] if summary.since and not is_brief else []
    for title, statement in list_statements(summary).items():
        if is_brief and statement is summary.compute:
            continue
        is_problem = statement is summary.recommendation and summary.recommendation.action == "fix"
        has_detail = not is_brief or is_problem or statement is summary.progress
        detail = add_program_paths(statement.detail) if has_detail else ""
        text = Text.assemble((statement.text, "bold red" if is_problem else "bold"), f" {detail}".rstrip())
        if statement.command and has_commands:
            parts += [_render_titled(title, text.append(f" {statement.command_intro}")), _render_command(statement)]
        else:
            parts.append(_render_titled(title, text))
    return Group(*parts)


def _render_titled(title: str, text: Text) -> RenderableType:
    grid = Grid.grid()
    grid.add_column(style="dim", width=TITLE_WIDTH)
    grid.add_column(overflow="fold")
    grid.add_row(title, text)
    return grid


def _render_command(statement: SummaryStatement) -> RenderableType:
    """Render a command without line breaks, so that it can be copied. The terminal wraps it."""
    program, _, arguments = statement.command.partition(" ")
    return Text(f"  {locate_program(program)} {arguments}", "cyan", no_wrap=True, overflow="ignore")


def render_games(summary: ClusterSummary, *, is_brief: bool = False) -> TerminalTable:
    """Render a row for each game, without the columns that are empty. A brief row fits into 80 columns."""
    rows = [
        {
            "game": game.game,
            "step": "blocked" if game.trend is LearningTrend.BLOCKED else game.step_text,
            "next test": "" if game.test_share is None else f"{int(100 * game.test_share)} %",
            "wins": _format_wins(game, is_brief=is_brief),
            "result": game.change_text if is_brief else _describe_result(game),
            "cost": "" if game.dollars is None else f"${game.dollars:,.2f}",
        }
        for game in summary.games
    ]
    headings = [heading for heading in rows[0] if any(row[heading] for row in rows)]
    table = TerminalTable(*headings, right={"next test", "cost"})
    for row in rows:
        table.add_row(*(row[heading] for heading in headings))
    return table


def _format_wins(game: GameSummary, *, is_brief: bool = False) -> str:
    """Format the win rates against the bundled net, unless the champion is still that net."""
    if game.now is None or (game.now.is_bundled_net and game.then in {None, game.now}):
        return ""
    if is_brief or game.then is None or game.then == game.now:
        return format_win_rate(game.now)
    return f"{100 * game.then.share:.0f} % to {format_win_rate(game.now)}"


def _describe_result(game: GameSummary) -> list[str]:
    has_trend = game.trend in {LearningTrend.GAINING, LearningTrend.LEVELLED_OFF}
    result = f"{game.change_text}, {game.trend_text}" if has_trend else game.change_text
    figures = "" if game.verdict is None else game.verdict.short_figures
    return [result, figures] if figures else [result]
