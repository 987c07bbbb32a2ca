"""Connects an `experiment` command to a node, and prints the responses.

Where no node is running in the data folder, the command runs one that starts no jobs except those of experiments.
Like every node, it keeps up its files and its backup.
"""

import asyncio
import os
import signal
from collections.abc import Iterator, Mapping
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor
from concurrent.futures import wait as wait_for_futures
from contextlib import contextmanager, nullcontext
from pathlib import Path

import typer
from rich.console import Console

from managers.experiments.schemas import ExperimentReport, ExperimentRequest
from managers.machine.node_folder import NodeFolder
from managers.promotion.net_resolver import split_player
from managers.state.records.experiments import ExperimentStatus
from p2p.api.schemas.cluster_settings import ConfigChangeResult
from p2p.cli.cluster_lookup import ClusterLookup
from p2p.cli.target_node import NodeTarget, call_node, call_or_read_node, resolve_node_target
from p2p.cli.views.responsive_table import TerminalTable
from p2p.cli.views.settings import format_settings_change
from p2p.client.experiments import ExperimentClient
from p2p.client.nets import NetClient
from p2p.transport.client.unix_socket import is_node_running
from ringrift_core.commands.progress_line import progress_display
from ringrift_core.config.environment import URL_VARIABLES, copy_environment
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.players.names import parse_player, require_net_file

NET_SUFFIXES = frozenset({".pth", ".pt", ".safetensors"})


class ExperimentCliSession:
    """One command's use of a node. If `is_temporary`, the node ends with the command."""

    def __init__(self, node: NodeTarget, *, as_json: bool, is_temporary: bool) -> None:
        self._node = node
        self._as_json = as_json
        self._is_temporary = is_temporary
        self.client = ExperimentClient(self._request)

    def _request(self, method: str, path: str, body: Mapping[str, object] | None) -> bytes:
        return call_or_read_node(self._node, path) if method == "GET" else call_node(self._node, path, method, body)

    def start_experiment(self, request: ExperimentRequest, *, wait: bool) -> None:
        """Upload any nets that are local files, start the experiment and print its plan."""
        # A temporary node gives the experiment its whole machine, unless the user has set a share.
        changes: dict[str, object] = {"share": 1.0} if self._is_temporary else {}
        changes |= request.model_dump(include={"share"}, exclude_unset=True)

        cluster = ClusterLookup(self._node)

        def upload(player: str) -> str:
            """If a player is a local file, upload it and name it by its digest."""
            typed_net, _search = split_player(cluster.nets, player)
            if not os.path.isfile(typed_net) and any(net.name == typed_net for net in cluster.nets):
                return player
            name = parse_player(player)[0]
            is_path_to_file = Path(name).parent.parts and Path(name).is_file()
            if Path(name).suffix not in NET_SUFFIXES and not is_path_to_file:
                return player

            path = require_net_file(Path(name).expanduser())
            if request.dry_run:
                raise InvalidArgumentError(
                    f"a dry run does not upload {path}; run `ringrift models upload`, and use its name"
                )
            net = NetClient(self._node.client).upload(path, game=request.game)
            typer.echo(f"uploaded {path} as {net.sha256[:12]}", err=True)
            changes["game"] = net.game
            return net.sha256 + player.removeprefix(name)

        changes["players"] = tuple(map(upload, request.players))
        changes["parent"] = request.parent and upload(request.parent)
        report = self.client.start(request.model_copy(update=changes))
        self.print_report(report, wait=(wait or self._is_temporary) and not request.dry_run, is_new=True)

    def print_report(self, report: ExperimentReport, *, wait: bool = False, is_new: bool = False) -> None:
        """Print the plan and the result so far. With `wait`, wait for the final result."""
        if not self._as_json:
            title = f"Experiment {report.id}" if report.id else "Plan"
            typer.echo("\n  ".join([f"{title}: {report.name}", *report.plan]))
        if wait:
            report = self._wait_for_verdict(report.id)
        typer.echo(report.model_dump_json() if self._as_json else "\n".join(_format_result(report, is_new=is_new)))
        if wait and (report.status is not ExperimentStatus.FINISHED or not report.trials):
            raise typer.Exit(1)

    def print_experiments(self) -> None:
        """Print all experiments."""
        if self._as_json:
            typer.echo(call_or_read_node(self._node, "/experiments"))
            return
        table = TerminalTable("id", "game", "name", "status", "result")
        for report in self.client.list():
            status = "adopted" if report.adopted else report.status
            table.add_row(report.id, report.game, report.name, status, report.summary)
        Console().print(table if table.rows else "No experiments yet; start one with `ringrift experiment train`.")

    def adopt_variant(self, number: int, variant: int | None, *, force: bool) -> None:
        """Adopt a variant, and warn if the cluster's settings were no longer those of the base."""
        report = self.client.get(number)
        result = self.client.adopt(number, variant, force=force)
        adopted_number = variant or report.winner or 1
        if warning := report.variants[adopted_number - 1].base_warning:
            typer.echo(f"warning: {warning}", err=True)
        self.print_settings_change(result)

    def print_settings_change(self, result: ConfigChangeResult) -> None:
        """Print a change of the settings."""
        typer.echo(result.model_dump_json() if self._as_json else "\n".join(format_settings_change(result)))

    def _wait_for_verdict(self, number: int) -> ExperimentReport:
        try:
            with progress_display() as line:
                return self.client.wait(number, lambda report: line.show(report.summary))
        except KeyboardInterrupt:
            state = "is paused; resume" if self._is_temporary else "continues; follow"
            typer.echo(f"The experiment {state} it with `ringrift experiment show {number} --wait`.", err=True)
            raise


def _format_result(report: ExperimentReport, *, is_new: bool) -> Iterator[str]:
    if is_new and report.status is ExperimentStatus.RUNNING:
        yield f"Started. Follow it with `ringrift experiment show {report.id} --wait`." if report.id else report.summary
        return
    yield report.summary
    if len(report.variants) > 1 or report.variants[0].text not in report.summary:
        yield from (f"  {variant.number}. {variant.text}" for variant in report.variants)
    yield report.cost
    if report.adopted:
        yield f"Variant {report.adopted} is adopted; `ringrift experiment undo {report.id}` reverts that."
    elif report.winner and report.kind == "training" and not report.variants[report.winner - 1].outdated:
        yield f"To use its settings, run `ringrift experiment adopt {report.id}`."


@contextmanager
def connect_or_start_node(
    url: str | None,
    data_dir: Path | None,
    *,
    as_json: bool,
    computes: bool = False,
    may_create: bool = False,
    only_reads: bool = False,
) -> Iterator[ExperimentCliSession]:
    """Open a session with the node that the options name, starting a temporary node in a stopped folder.

    A temporary node runs trials only if `computes` is set. It creates a new data folder only if `may_create` is set.
    A session that `only_reads` needs no node.
    """
    has_url = url is not None or any(copy_environment().get(name) for name in URL_VARIABLES)
    if data_dir is None and not has_url and NodeFolder(Path()).log.exists():
        data_dir = Path()
    node = resolve_node_target(url, data_dir)

    may_start_node = node.http is None and (may_create or NodeFolder(node.data_dir).log.exists())
    is_temporary = may_start_node and not only_reads and not is_node_running(node.data_dir)
    with _run_temporary_node(node.data_dir, computes=computes) if is_temporary else nullcontext():
        yield ExperimentCliSession(node, as_json=as_json, is_temporary=is_temporary)


@contextmanager
def _run_temporary_node(data_dir: Path, *, computes: bool) -> Iterator[None]:
    from managers.pipeline import EXPERIMENTS
    from p2p.cli.promotion.command import load_promote_settings
    from p2p.node.running import run_embedded_node

    settings = load_promote_settings(None, data_dir, daemon=False)
    ready = Future[None]()
    stop = Future[None]()

    async def run() -> None:
        async with run_embedded_node(settings, duty=EXPERIMENTS if computes else frozenset()):
            ready.set_result(None)
            await asyncio.shield(asyncio.wrap_future(stop))

    # Treat SIGTERM like Ctrl-C, so that the node is stopped cleanly.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with ThreadPoolExecutor(1, "node") as pool:
        node_task = pool.submit(asyncio.run, run())
        try:
            wait_for_futures([ready, node_task], return_when=FIRST_COMPLETED)
            if node_task.done():
                node_task.result()
            yield
        finally:
            stop.set_result(None)
            node_task.result()
