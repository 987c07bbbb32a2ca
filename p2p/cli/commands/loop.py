"""`ringrift loop`: runs selfplay, training, gauntlets and promotion on this machine; shows, halts and resumes them."""

import gc
from collections.abc import Callable, Coroutine, Mapping
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p.cli.exit_codes import NO_NODE
from p2p.cli.shared_options import (
    SEED_MAX,
    BoardOption,
    GameListOption,
    NodeConfOption,
    PlayersOption,
    ProfileOption,
    SetOption,
    UntilTestedOption,
    compile_kernels,
)

if TYPE_CHECKING:
    from managers.state.cluster_state import CommandResult
    from managers.state.commands import CommandPayload
    from p2p.node.running import NodeRunOptions
    from ringrift_core.config.loading import LoadedSettings
    from ringrift_core.config.readers.strict_yaml import Plain
    from ringrift_core.config.schema import Settings

COMMIT_S = 30.0  # time limit for writing a command into a stopped node's log
DONE_MESSAGES = {"halt": "halted", "resume": "resumed"}


def loop(
    game: GameListOption = None,
    board_type: BoardOption = None,
    num_players: PlayersOption = None,
    config: Annotated[Path | None, typer.Option(help="Settings file, such as config/unified_loop.yaml.")] = None,
    node_conf: NodeConfOption = None,
    profile: ProfileOption = None,
    assignments: SetOption = None,
    data_dir: Annotated[Path | None, typer.Option(help="Data folder (default: node.data_dir or this folder).")] = None,
    seed: Annotated[int | None, typer.Option(min=0, max=SEED_MAX, help="Seed of all jobs.")] = None,
    cores: Annotated[int | None, typer.Option(min=1, help="Cores that jobs may use (default: all).")] = None,
    minutes: Annotated[float | None, typer.Option(min=0, help="Stop after this many minutes.")] = None,
    champions: Annotated[
        int | None, typer.Option(min=1, help="Stop once every game has had this many champions, and the last is rated.")
    ] = None,
    watch: Annotated[
        bool, typer.Option("--watch", help="Watch the loop that is running in the folder, without starting one.")
    ] = False,
    status: Annotated[bool, typer.Option("--status", help="Print the status of the loop in the folder.")] = False,
    halt: Annotated[bool, typer.Option("--halt", help="Stop all jobs and start no new ones until --resume.")] = False,
    resume: Annotated[bool, typer.Option("--resume", help="Resume jobs after a --halt.")] = False,
    reason: Annotated[str, typer.Option(help="Reason for --halt, shown in the status.")] = "no reason given",
    url: Annotated[
        str | None, typer.Option("--url", help="URL of a remote node to send --halt or --resume to.")
    ] = None,
    plain: Annotated[bool, typer.Option("--plain", help="Print plain lines instead of a live display.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object per line.")] = False,
    until_tested: UntilTestedOption = False,
) -> None:
    """Play, train, test and promote nets until you stop it; continues where it left off."""
    if watch + status + halt + resume > 1:
        raise typer.BadParameter("use only one of --watch, --status, --halt and --resume")
    if url is not None and (data_dir is not None or not (halt or resume)):
        raise typer.BadParameter("--url can be used only with --halt or --resume, and not with --data-dir")

    flags = {"node.data_dir": None if data_dir is None else str(data_dir), "seed": seed, "node.cores": cores}
    overrides = {path: value for path, value in flags.items() if value is not None}
    games = parse_game_options(game, board_type, num_players)
    loaded = load_cli_settings(config, profile, assignments or [], overrides, games, node_conf)
    for warning in loaded.remarks:
        typer.echo(f"note: {warning}", err=True)

    if halt or resume:
        halt_or_resume_and_print(loaded.settings, "halt" if halt else "resume", reason, as_json=as_json, url=url)
    elif status:
        print_loop_status(loaded.settings, as_json=as_json)
    elif watch:
        raise typer.Exit(watch_loop(loaded.settings, plain=plain, as_json=as_json))
    else:
        from p2p.cli.views.ending import print_ending
        from p2p.node.running import NodeRunOptions

        run_options = NodeRunOptions(minutes, champions, tests_newest=until_tested, until_tested=until_tested)
        code = run_foreground_node(loaded, run_options, plain=plain, as_json=as_json, prepare=compile_kernels)
        if not as_json:
            print_ending(loaded.settings)
        raise typer.Exit(code)


# ---- settings ----


def parse_game_options(game: str | None, board_type: str | None, num_players: int | None) -> tuple[str, ...] | None:
    """Return the games that the options name, or None if the settings should decide."""
    if board_type is not None or num_players is not None:
        if game is not None:
            raise typer.BadParameter("use either --game, or --board-type and --num-players")
        return (f"{board_type or 'hex8'}_{2 if num_players is None else num_players}p",)
    return None if game is None else tuple(name.strip() for name in game.split(",") if name.strip())


def load_cli_settings(
    file: Path | None,
    profile: str | None,
    assignments: list[str],
    command_line: "Mapping[str, Plain]",
    games: tuple[str, ...] | None,
    node_conf: Path | None = None,
) -> "LoadedSettings":
    """Load the settings from all sources. Raises ConfigError if one is wrong, or given twice on the command line.

    The secrets in node.conf are put into this process's environment, as systemd does for a service.
    """
    from ringrift_core.config.environment import ConfigError, ensure_temporary_folder, export_secrets
    from ringrift_core.config.loading import load_settings, parse_override
    from ringrift_core.config.readers.env_file import NODE_CONF, read_node_conf

    overrides = dict(parse_override(text) for text in assignments)
    option_values = dict(command_line)
    if games is not None:
        option_values["games"] = games
    if duplicates := sorted(overrides.keys() & option_values.keys()):
        raise ConfigError(f"{duplicates[0]} is set twice on the command line; set it only once")
    if len(overrides) < len(assignments):
        raise ConfigError("--set specifies the same setting twice; set it only once")

    node_conf = node_conf or NODE_CONF
    load = partial(load_settings, file, profile=profile, overrides={**overrides, **option_values}, node_conf=node_conf)
    loaded = load()
    if export_secrets(read_node_conf(node_conf).secrets_for(loaded.settings.node)):
        loaded = load()  # load again, to drop the remarks that those secrets have no effect
    ensure_temporary_folder(loaded.settings.node.data_dir)
    return loaded


# ---- the loop itself ----


def run_foreground_node(
    loaded: "LoadedSettings",
    limits: "NodeRunOptions",
    *,
    plain: bool,
    as_json: bool,
    prepare: Callable[[], None] | None = None,
) -> int:
    """Run a node in the foreground. Returns the exit code. Without `prepare` the first job compiles the kernels."""
    settings = loaded.settings
    require_no_running_loop(settings)
    from managers.files.data_folders import is_backup
    from managers.log.disk import FolderInUseError
    from managers.machine.node_folder import NodeFolder
    from managers.machine.resource_monitor import explain_low_memory
    from managers.runtime.supervisor import ServiceFailedError
    from p2p.auth.token_credentials import load_credentials
    from p2p.cli.views.displays import JsonLinesDisplay, choose_display
    from p2p.cli.views.live_view import SummaryFeed
    from p2p.cli.views.status import StatusRenderFunctions, summarize_game_configs
    from p2p.node.monitoring.coordination_log import log_to_folder
    from p2p.node.running import run_node
    from ringrift_core.config.environment import copy_environment
    from ringrift_core.errors import RingriftError

    if is_backup(settings.node.data_dir):
        raise RingriftError(f"{settings.node.data_dir} is a backup; make a data folder of it with `ringrift restore`")
    refusal = explain_low_memory(settings)
    if refusal is not None:
        raise RingriftError(refusal)
    if settings.node.runs_jobs and prepare is not None:
        prepare()

    credentials = load_credentials(settings.node, copy_environment())
    for conflict in credentials.conflicts:
        typer.echo(f"warning: {conflict}", err=True)
    secrets = credentials.secret_texts()
    logs = NodeFolder(settings.node.data_dir.absolute()).logs
    renderer = StatusRenderFunctions(SummaryFeed().render_node, summarize_game_configs, summary_s=60.0)

    try:
        with ExitStack() as stack:
            stack.enter_context(log_to_folder(logs, debug=settings.monitoring.debug, secrets=secrets))
            display = choose_display(stack, renderer, JsonLinesDisplay if as_json else None, plain=plain)
            # Keep loaded modules out of garbage collection: scanning them would stall the node for 0.1 s.
            gc.freeze()
            return run_coroutine(run_node(settings, limits, display, loaded.provenance))
    except FolderInUseError:
        require_no_running_loop(settings)
        raise
    except ServiceFailedError as error:
        typer.echo(f"error: {error}; see {logs / 'coordination.log'}", err=True)
        return 1


def require_no_running_loop(settings: "Settings") -> None:
    """Raise RingriftError if a loop runs in the folder already."""
    from p2p.transport.client.unix_socket import is_node_running
    from p2p.transport.socket_path import find_running_pid
    from ringrift_core.errors import RingriftError

    folder = settings.node.data_dir
    if not is_node_running(folder):
        return
    raise RingriftError(
        f"{folder.absolute()}: a loop is already running there (process {find_running_pid(folder)}); watch it with "
        "`ringrift loop --watch`, or use another --data-dir for a second one"
    )


# ---- status, halt and resume ----


def print_loop_status(settings: "Settings", *, as_json: bool) -> None:
    """Print the status of the loop. If no loop is running, build it from the state in the folder."""
    from managers.report.status_records import NodeStatus
    from managers.report.summary.builder import build_summary
    from p2p.cli.console import make_console
    from p2p.cli.node_commands.status import fetch_summary, render_node_status
    from p2p.cli.stored_node import read_stored_node
    from p2p.cli.target_node import NodeTarget, call_node, parse_response
    from p2p.transport.client.errors import NodeUnreachable

    node = NodeTarget(data_dir=settings.node.data_dir)
    try:
        status = parse_response(NodeStatus, call_node(node, "/status"))
        summary = None if as_json else fetch_summary(node, "/summary")
    except NodeUnreachable:
        stored = read_stored_node(settings)
        status = stored.status
        summary = build_summary(stored)
    if as_json:
        typer.echo(status.model_dump_json())
    else:
        make_console().print(render_node_status(status, summary), crop=False)


def watch_loop(settings: "Settings", *, plain: bool, as_json: bool) -> int:
    """Show the loop until it ends or Ctrl-C. Returns the exit code."""
    from managers.report.status_records import NodeStatus
    from p2p.cli.console import watch_status
    from p2p.cli.target_node import NodeTarget, parse_response
    from p2p.cli.views.live_view import SummaryFeed
    from p2p.transport.client.errors import NodeUnreachable

    node = NodeTarget(data_dir=settings.node.data_dir)
    summaries = SummaryFeed()
    pause_s = settings.monitoring.refresh_seconds
    try:
        watch_status(
            node,
            lambda content: summaries.render_node(parse_response(NodeStatus, content)),
            pause_s,
            as_json=as_json,
            plain=plain,
        )
    except NodeUnreachable as error:
        typer.echo(f"{error}; to see the last known state, run: ringrift loop --status", err=True)
        return NO_NODE
    return 0


def halt_or_resume_and_print(
    settings: "Settings", name: str, reason: str, *, as_json: bool, url: str | None = None
) -> None:
    """Halt or resume through a node, or in its folder if none runs, and print the result."""
    import json

    changed, message = halt_or_resume(settings, name, reason, url)
    if as_json:
        typer.echo(json.dumps({"changed": changed, "reason": message}))
    else:
        typer.echo(DONE_MESSAGES[name] if changed else message)


def halt_or_resume(settings: "Settings", name: str, reason: str, url: str | None = None) -> tuple[bool, str]:
    """Halt or resume all jobs. Returns whether that changed anything and, if not, the reason."""
    from p2p.api.schemas.responses import CommandResponse
    from p2p.cli.target_node import NodeTarget, call_node, parse_response, resolve_node_target
    from p2p.transport.client.errors import NodeUnreachable

    node = NodeTarget(data_dir=settings.node.data_dir) if url is None else resolve_node_target(url, None)
    body = {"reason": reason} if name == "halt" else {}
    try:
        response = parse_response(CommandResponse, call_node(node, f"/admin/{name}", "POST", body))
    except NodeUnreachable:
        if url is not None:
            raise
    else:
        return response.changed, response.reason

    # No node is running, so write the command into its log.
    from managers.state.commands import HaltAll, ResumeAll
    from p2p.api.admin.run_control import ADMIN
    from p2p.cli.stored_node import require_data_dir

    require_data_dir(settings)
    command = HaltAll(by=ADMIN, reason=reason) if name == "halt" else ResumeAll(by=ADMIN)
    result = run_coroutine(commit_command_offline(settings, command))
    return result.accepted, result.reason


async def commit_command_offline(settings: "Settings", payload: "CommandPayload") -> "CommandResult":
    """Write a command into the log of a folder in which no loop runs."""
    import secrets

    from managers.runtime.clock import SteadyClock
    from managers.state.commands import CommandEnvelope, encode
    from p2p.node.data_folder import open_stopped_node_state

    async with open_stopped_node_state(settings) as consensus:
        at = SteadyClock(at_least=consensus.state.now)()
        command = CommandEnvelope(client=f"command line/{secrets.token_hex(8)}", sequence=1, at=at, body=payload)
        return await consensus.propose(encode(command), COMMIT_S)


def run_coroutine[T](work: Coroutine[None, None, T]) -> T:
    """Run a coroutine and return its result; asyncio is imported only here, so that other commands start faster."""
    import asyncio

    return asyncio.run(work)
