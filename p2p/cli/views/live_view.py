"""The live display of a run: its summary, and below it whatever else fits into the terminal."""

import math
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from time import monotonic

from rich.console import Console, ConsoleOptions, Group, RenderableType, RenderResult

from managers.report.status_records import NodeStatus
from managers.report.summary.records import ClusterSummary
from p2p.cli.views.status import render_advice, render_header, render_jobs, render_recent
from p2p.cli.views.summary import render_games, render_statements
from p2p.transport.client.node_client import parse_response
from p2p.transport.client.unix_socket import SocketClient
from ringrift_core.errors import RingriftError

REFRESH_S = 2.0
REFRESH_S_PER_GAME = 0.4  # a summary costs more with every game, and the node builds it on the cores that learn
TIMEOUT_S = 2.0
STALE_S = 30.0  # an older summary is no longer shown


@dataclass(frozen=True, slots=True)
class FittedView:
    """Shows the first of `versions` that fits into the terminal, followed by those `extras` that still fit."""

    versions: Sequence[RenderableType]
    extras: Sequence[RenderableType]

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        def height(part: RenderableType) -> int:
            return len(console.render_lines(part, options.update(height=None)))

        lines_left = console.height if console.is_terminal else math.inf
        main = next((version for version in self.versions if height(version) <= lines_left), self.versions[-1])
        lines_left -= height(main)
        yield main
        for extra in self.extras:
            if (lines := height(extra)) <= lines_left:
                lines_left -= lines
                yield extra


def render_live_view(
    header: RenderableType, status: NodeStatus, summary: ClusterSummary | None, details: Sequence[RenderableType]
) -> RenderableType:
    """Render a run. Without a summary, the advice stands in for it."""
    problems = list(render_advice(status, summary))
    extras = [*details, render_recent(status)]
    if summary is None:
        return FittedView([Group(header, *problems)], extras)
    games = render_games(summary, is_brief=True)
    brief_statements = render_statements(summary, is_brief=True, has_commands=False)
    versions = [
        Group(header, render_statements(summary, has_commands=False), "", games, ""),
        Group(header, brief_statements, games),
        Group(brief_statements, games),
    ]
    return FittedView(versions, [*problems, *extras])


class SummaryFeed:
    """Requests the summary through the socket of a node on this machine. Use it from the thread that draws."""

    def __init__(self) -> None:
        self._summary: ClusterSummary | None = None
        self._requested_at = -math.inf

    def latest(self, status: NodeStatus) -> ClusterSummary | None:
        """Return a recent summary of the node with this status, or None if it has not sent one."""
        if monotonic() - self._requested_at >= max(REFRESH_S, REFRESH_S_PER_GAME * len(status.games)):
            with suppress(RingriftError):  # the node is busy or stopping, which its status shows
                content = SocketClient(Path(status.data_dir), timeout_s=TIMEOUT_S).request("GET", "/summary")
                self._summary = parse_response(ClusterSummary, content)
            self._requested_at = monotonic()
        return self._summary if self._summary is not None and status.at - self._summary.at < STALE_S else None

    def render_node(self, status: NodeStatus) -> RenderableType:
        """Render the live view of a single node."""
        return render_live_view(render_header(status), status, self.latest(status), [render_jobs(status)])
