"""Renders a status for a terminal: problems, champions, jobs and events."""

from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime

from rich.console import Group, RenderableType
from rich.table import Table as Grid
from rich.text import Text

from managers.events.records import ActivityLine
from managers.report.diagnostics.advice import FROM_SCRATCH_HINT, build_advice, is_starting_from_scratch
from managers.report.diagnostics.headline import PLATEAU_ID
from managers.report.diagnostics.problems import champion_label, own_conditions
from managers.report.learning.strength_text import describe_strength, format_champion_elo
from managers.report.status_records import ChampionStatus, GameStatus, JobStatusRow, NodeStatus
from managers.report.summary.records import ClusterSummary
from managers.report.text_format import format_short_duration
from managers.runtime.condition import ConditionType
from managers.state.printable_line import one_line
from managers.state.records.tasks import AblationResult, OpponentResult
from p2p.cli.program_paths import add_program_paths
from p2p.cli.views.responsive_table import DASH, TerminalTable
from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.evaluation.ratings.estimates import BundledNetResult
from ringrift_core.units import MIB

RECENT_MAX = 8  # how many of the latest outcomes are shown
JOBS_SHOWN_MAX = 20
ADVICE_SHOWN_MAX = 5
STYLES = {"bad": "bold red", "warn": "yellow", "news": "bold", "quiet": "bold"}
PROGRESS_LINES = 5  # plain output reports each step towards the next champion this many times


@dataclass(frozen=True, slots=True)
class StatusRenderFunctions[StatusT]:
    """How the state of a node or of a local cluster is shown to people."""

    view: Callable[[StatusT], RenderableType]  # renders the live display of a terminal
    summary: Callable[[StatusT], dict[Hashable, str]]  # plain lines; one is printed when its key is new
    summary_s: float  # interval at which the summary is checked for changes


def render_plans(status: NodeStatus) -> RenderableType:
    """Render the plan of each game that is being trained."""
    plans = [Group(Text(game.game, "bold"), render_section("", list(game.plan))) for game in status.games if game.plan]
    return Group(*plans) if plans else Text("The node reports no plan: it trains no game.")


def render_status_body(status: NodeStatus) -> RenderableType:
    """Render the champions that the cluster has trained, the jobs and the latest outcomes."""
    parts: list[RenderableType] = [game_configs_table(status)] if any(map(_has_own_champion, status.games)) else []
    efficiency = status.gpu_efficiency
    if efficiency is not None and not efficiency.needs_attention:  # otherwise the advice has it
        parts.append(render_section("rented", [f"{efficiency.text} {efficiency.why}".strip()]))
    notes = [Text(f"note: {one_line(note)}", "dim") for note in status.notes]
    return Group(*parts, render_jobs(status), render_recent(status), *notes)


def render_recent(status: NodeStatus) -> RenderableType:
    """Render the latest outcomes."""
    return render_section("recent", [format_activity_line(outcome) for outcome in status.recent[-RECENT_MAX:]])


def format_activity_line(outcome: ActivityLine) -> str:
    """Format an outcome as a line with its local time."""
    time = datetime.fromtimestamp(outcome.at, UTC).astimezone().strftime("%H:%M:%S")
    subject = "" if outcome.game is None else f"{outcome.game}: "
    return f"{time} {subject}{outcome.text}"


def summarize_game_configs(status: NodeStatus) -> dict[Hashable, str]:
    """Summarise each configuration in one line. Its key changes when the progress is worth a new line."""
    return {_summary_dedup_key(game): _summarize_game_config(game) for game in status.games}


def _summary_dedup_key(game: GameStatus) -> Hashable:
    step = game.step
    champion = game.champion
    progress = game.training if step is None else (step.number, step.job, int(PROGRESS_LINES * (step.share or 0)))
    return game.game, champion and champion.sha256, game.nets, progress


def _summarize_game_config(game: GameStatus) -> str:
    parts = [] if game.champion is None else [f"champion {describe_strength(game.champion)}"]
    parts.append(game.training if game.step is None else game.step.text)
    parts += [milestone.text for milestone in game.milestones if milestone.what == "verdict"]
    return f"{game.game}: {'; '.join(parts)}"


def format_elo(champion: ChampionStatus) -> str:
    """Format the Elo of a champion with its 95 % margin."""
    return format_champion_elo(champion)


def format_bundled_result(result: BundledNetResult | None) -> str:
    """Format the share of games won against the bundled net, with its 95 % bounds, for a table cell."""
    if result is None:
        return DASH
    return "same net" if result.is_bundled_net else _format_share(result)


def render_header(status: NodeStatus) -> Text:
    """Render the node's name and uptime, and who has halted it."""
    header = Text(f"RingRift loop {one_line(status.node_id)}", "bold")
    if status.running:
        header.append(f"  process {status.pid}, up {format_short_duration(status.uptime_s)}, seq {status.seq}", "dim")
    else:
        header.append(f"  not running; last state of {one_line(status.data_dir)}, seq {status.seq}", "yellow")
    if status.halt is not None:
        text = one_line(f"halted by {status.halt.by}: {status.halt.reason}")
        header.append(f"\n{text}; resume with `ringrift loop --resume`", "bold yellow")
    return header


def render_advice(status: NodeStatus, summary: ClusterSummary | None = None) -> Iterator[Text]:
    """Render the problems and their costs, without what `summary` has said. Without one, a headline comes first."""
    advice = build_advice(status)
    if summary is None:
        other_rows = [row for row in advice.advice if row.text != advice.headline.text]
        # The headline of a plateau quotes the most costly problem, which follows anyway.
        is_repeated = advice.headline.id == PLATEAU_ID and bool(other_rows)
        headline = advice.headline.text if is_repeated else f"{advice.headline.text} {advice.headline.second}"
        yield Text(one_line(add_program_paths(headline)), STYLES[advice.headline.level])
    else:
        other_rows = [row for row in advice.advice if row.id not in summary.recommendation.covered_advice]
        for rollback in own_conditions(status, ConditionType.CHAMPION_ROLLED_BACK):  # a rollback has no row
            yield Text(one_line(f"{rollback.message} {rollback.detail}"), STYLES["bad"])

    for row in other_rows[:ADVICE_SHOWN_MAX]:
        cost = f" It costs {row.cost}." if row.cost else ""
        yield Text(one_line(add_program_paths(f"{row.text} {row.why}{cost}")), STYLES[row.level])
    hidden_count = len(other_rows) - ADVICE_SHOWN_MAX + advice.more
    if hidden_count > 0:
        yield Text(f"More advice ({hidden_count} not shown): see the dashboard, or /advice.", "dim")
    if is_starting_from_scratch(status):
        yield Text(FROM_SCRATCH_HINT, "dim")


def game_configs_table(status: NodeStatus) -> TerminalTable:
    """Return a table with a row for each champion, except the bundled nets."""
    table = TerminalTable("game", "champion", "Elo", "won against")
    for game in filter(_has_own_champion, status.games):
        champion = game.champion
        assert champion is not None
        origin = "" if champion.kind == "gate" else f" ({champion.kind})"
        table.add_row(game.game, champion_label(champion) + origin, format_elo(champion), _format_win_rates(champion))
    return table


def _has_own_champion(game: GameStatus) -> bool:
    return game.champion is not None and game.champion.kind != "bundled"


def _format_win_rates(champion: ChampionStatus) -> list[str]:
    """Format the share of games won against each opponent, with its 95 % bounds."""
    matchups: list[OpponentResult | AblationResult] = [*champion.win_rates, *champion.ablations]
    return [f"{OpponentRole(matchup.opponent).label} {_format_share(matchup)}" for matchup in matchups]


def _format_share(result: OpponentResult | AblationResult | BundledNetResult) -> str:
    return f"{100 * result.share:.0f} % ({100 * result.low:.0f}-{100 * result.high:.0f})"


def render_section(title: str, lines: list[str]) -> RenderableType:
    """Render lines next to a title."""
    table = Grid.grid(padding=(0, 1, 0, 0))
    table.add_column(style="dim", width=9)
    table.add_column(overflow="fold")
    for number, line in enumerate(lines):
        table.add_row("" if number else title, Text(one_line(line)))
    return table


def render_jobs(status: NodeStatus) -> RenderableType:
    """Render the active jobs, if there are any."""
    if not status.jobs:
        return Group()
    table = TerminalTable("job", "status", "progress", "CPU s", "MiB", right={"CPU s", "MiB"})
    for job in status.jobs[:JOBS_SHOWN_MAX]:
        table.add_row(*_format_job_cells(job))
    hidden_count = status.jobs_total - min(len(status.jobs), JOBS_SHOWN_MAX)
    if hidden_count > 0:
        table.add_row(f"and {hidden_count} more")
    return table


def _format_job_cells(job: JobStatusRow) -> tuple[str, ...]:
    cpu = DASH if job.cpu_s is None else f"{job.cpu_s:.0f}"
    memory = DASH if job.rss_bytes is None else f"{job.rss_bytes / MIB:.0f}"
    return job.id, job.status, job.progress or job.reason, cpu, memory


def format_node_role(status: NodeStatus) -> str:
    """Describe the role of a node in its cluster."""
    parts = [f"role {status.role}"]
    if status.leader_id is not None and status.role != "leader":
        parts.append(f"leader {status.leader_id}")
    if status.term is not None:
        parts.append(f"term {status.term}")
    parts += [f"epoch {status.epoch}", f"other nodes online: {status.alive_peer_count}"]
    if status.cluster_id is not None:
        parts.append(f"cluster {status.cluster_id}")
    return one_line(", ".join(parts))
