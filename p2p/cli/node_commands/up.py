"""`ringrift up`: runs a cluster of several nodes on this machine, each in its own process."""

import shlex
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p.cli.program_paths import locate_program
from p2p.cli.shared_options import GameListOption, ProfileOption, SetOption, UntilTestedOption
from ringrift_core.system.wall_clock import wall_clock

if TYPE_CHECKING:
    from p2p.local_cluster.launch_plan import NodeLaunchPlan, SharedNodeOptions
    from p2p.local_cluster.runner import LocalClusterResult, LocalClusterSpec
    from ringrift_core.config.loading import LoadedSettings
    from ringrift_core.config.node_section import NodeSettings
    from ringrift_core.config.readers.strict_yaml import Plain

FOLDER = Path("out/cluster")
END_S = 15.0  # time that a node gets to stop, in addition to jobs.stop_seconds
GPU_DRIVER_WAIT_S = 30.0  # the GPUs are divided once, so a slow driver must have time to list them
TOKEN_BYTES = 32


def up(
    nodes: Annotated[int, typer.Option(min=1, max=64, help="Number of nodes; they share this machine's cores.")] = 3,
    profile: ProfileOption = None,
    until_champion: Annotated[
        bool, typer.Option("--until-champion", help="Stop when every node has a rated champion of every game.")
    ] = False,
    stay: Annotated[
        bool,
        typer.Option("--stay", help="With --until-champion in a terminal: announce the champion and run until Ctrl-C."),
    ] = False,
    minutes: Annotated[float | None, typer.Option(min=0, help="Stop after this many minutes.")] = None,
    data_dir: Annotated[Path, typer.Option(help="Folder of the cluster, with a subfolder for each node.")] = FOLDER,
    port: Annotated[
        int | None,
        typer.Option(help="Port of every node; on systems other than Linux, of the first node (default: 8770)."),
    ] = None,
    tls: Annotated[
        bool, typer.Option("--tls", help="Use https, with a self-signed certificate that is created once.")
    ] = False,
    game: GameListOption = None,
    config: Annotated[Path | None, typer.Option(help="Settings file, such as config/unified_loop.yaml.")] = None,
    assignments: SetOption = None,
    plain: Annotated[bool, typer.Option("--plain", help="Print plain lines instead of a live display.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object per line.")] = False,
    until_tested: UntilTestedOption = False,
) -> None:
    """Run a cluster of several nodes on this machine until Ctrl-C; continues where it left off."""
    from p2p.cli.commands.loop import load_cli_settings, parse_game_options
    from p2p.local_cluster.launch_plan import SharedNodeOptions, assign_gpus, parse_setting_overrides, plan_nodes
    from ringrift_core.system.resources import usable_cores

    setting_overrides = parse_setting_overrides(assignments or [])
    games = parse_game_options(game, None, None)
    overrides: dict[str, Plain] = {"node.data_dir": str(data_dir)}
    if port is not None:
        overrides["node.port"] = port
    loaded = load_cli_settings(config, profile, assignments or [], overrides, games)

    node = loaded.settings.node
    reject_custom_certificate(node)
    plans = plan_nodes(node, nodes, node.cores or usable_cores(), many_hosts=sys.platform == "linux", tls=tls)
    plans = assign_gpus(plans, list_usable_gpus())

    # Validate the settings once more, with the peers that the nodes will get.
    load_cli_settings(config, profile, assignments or [], {**overrides, "node.peers": plans[0].peers}, games)
    for warning in (*loaded.remarks, *describe_replaced_settings(loaded, config)):
        typer.echo(f"note: {warning}", err=True)

    shared_options = SharedNodeOptions(profile, config, games, setting_overrides)
    with lock_cluster_folder(node.data_dir.absolute()):
        require_free_ports(plans)
        ensure_secrets(plans)
        for leftover in find_unused_node_folders(plans):
            note = f"note: {leftover} is left over from a larger cluster and was not started; use --nodes to start it"
            typer.echo(note, err=True)
        spec = build_cluster_spec(loaded, plans, shared_options, minutes, until_champion=until_champion)
        spec = replace(spec, stays=stay and sys.stdout.isatty(), until_tested=until_tested)
        if until_tested:
            spec.arguments[plans[0].name].append("--test-newest")
        raise typer.Exit(run_and_display_cluster(spec, node.data_dir.absolute(), plain=plain, as_json=as_json))


# ---- before anything is started ----


def list_usable_gpus() -> list[str]:
    """Return the GPUs that work, by their names in CUDA_VISIBLE_DEVICES."""
    from managers.jobs.gpu.allocator import cuda_device_id
    from managers.machine.gpu_probe import create_gpu_probe

    return [cuda_device_id(gpu) for gpu in create_gpu_probe(wait_s=GPU_DRIVER_WAIT_S).look().devices if not gpu.trouble]


def describe_replaced_settings(loaded: "LoadedSettings", file: Path | None) -> Iterator[str]:
    """Yield a note about the settings in the file that `up` chooses for each node itself, if there are any."""
    from p2p.local_cluster.launch_plan import REPLACED_SETTINGS

    if replaced := [key for key in loaded.file_keys if key in REPLACED_SETTINGS]:
        yield f"{file}: not applied, because `up` sets these for each node: {', '.join(replaced)}"


def reject_custom_certificate(node: "NodeSettings") -> None:
    """Raise ConfigError if the settings name a certificate: it would not cover all addresses of a local cluster."""
    from ringrift_core.config.environment import ConfigError

    if node.tls_cert is not None:
        raise ConfigError(
            "node.tls_cert is set; a local cluster has its own certificate: remove the setting and use --tls"
        )


@contextmanager
def lock_cluster_folder(folder: Path) -> Iterator[None]:
    """Lock the folder against other clusters until the block ends. Raises RingriftError if one uses it."""
    from managers.log.disk import DiskFolder, FolderInUseError
    from ringrift_core.errors import RingriftError

    lock = DiskFolder(folder)
    try:
        lock.lock()
    except FolderInUseError:
        raise RingriftError(
            f"{folder}: a local cluster is already running there; stop it with Ctrl-C in its terminal, or use "
            "another --data-dir and --port for a second one"
        ) from None
    try:
        yield
    finally:
        lock.unlock()


def require_free_ports(plans: "tuple[NodeLaunchPlan, ...]") -> None:
    """Raise RingriftError if a port that a node needs is not free."""
    import socket

    from p2p.api.server import describe_bind_error
    from ringrift_core.errors import RingriftError

    failures = []
    for plan in plans:
        try:
            socket.create_server((plan.host, plan.port)).close()
        except OSError as error:
            failures.append(f"{plan.address} ({describe_bind_error(error)})")
    if failures:
        raise RingriftError(
            f"cannot listen on {', '.join(failures)}: another node or cluster may be using the port, or one that "
            "was killed is still shutting down; stop it, or choose another --port"
        )


def ensure_secrets(plans: "Sequence[NodeLaunchPlan]") -> None:
    """Create the tokens and the certificate that the nodes share."""
    ensure_cluster_token(plans[0].token_file)
    share_spending_token(plans)
    ensure_certificate(plans[0])


def ensure_cluster_token(path: Path) -> None:
    """Create the cluster token, which admits nodes, unless it exists. Only this user can read it."""
    import secrets

    from p2p.auth.private_files import create_private_file, remove_group_access

    if not path.exists():
        create_private_file(path, f"{secrets.token_urlsafe(TOKEN_BYTES)}\n".encode())
    remove_group_access(path, path.parent)


def share_spending_token(plans: "Sequence[NodeLaunchPlan]") -> None:
    """Give nodes that can rent one token for spending, so that their leader accepts what the others forward."""
    from p2p.auth.token_credentials import ensure_folder_token, has_api_key
    from ringrift_core.config.environment import copy_environment

    if has_api_key(copy_environment()):
        token = ensure_folder_token(plans[0].folder)
        for plan in plans[1:]:
            ensure_folder_token(plan.folder, token)


def ensure_certificate(plan: "NodeLaunchPlan") -> None:
    """Create the certificate of a cluster with TLS, unless it exists."""
    from datetime import UTC, datetime

    from p2p.local_cluster.certificate import ensure_certificate_files

    if plan.tls is not None:
        ensure_certificate_files(*plan.tls, datetime.now(UTC))


def find_unused_node_folders(plans: "tuple[NodeLaunchPlan, ...]") -> list[str]:
    """List the node folders that an earlier, larger cluster has left."""
    planned_names = {plan.folder.name for plan in plans}
    folder = plans[0].folder.parent
    return sorted(path.name for path in folder.glob("node-*") if path.is_dir() and path.name not in planned_names)


def build_cluster_spec(
    loaded: "LoadedSettings",
    plans: "tuple[NodeLaunchPlan, ...]",
    shared: "SharedNodeOptions",
    minutes: float | None,
    *,
    until_champion: bool,
) -> "LocalClusterSpec":
    """Build the spec for `run_cluster`."""
    from p2p.local_cluster.child_process import node_environment
    from p2p.local_cluster.launch_plan import build_node_arguments
    from p2p.local_cluster.runner import LocalClusterSpec
    from p2p.transport.tls.contexts import create_client_context
    from ringrift_core.config.environment import copy_environment
    from ringrift_core.kernel_cache import KernelSet, can_cache, is_compiled

    settings = loaded.settings
    folder = plans[0].folder.parent
    tls = plans[0].tls
    needs_kernels = settings.node.runs_jobs and can_cache() and not is_compiled(KernelSet.ALL)
    arguments = {plan.name: build_node_arguments(plan, shared) for plan in plans}
    if minutes is not None:  # one node has the newest nets tested in time
        arguments[plans[0].name] += ["--stopped-at", f"{wall_clock() + 60 * minutes:.0f}"]
    return LocalClusterSpec(
        plans=plans,
        arguments=arguments,
        environment=node_environment(copy_environment()),
        games=settings.games,
        names_games="games" in settings.model_fields_set,
        drain_s=settings.jobs.stop_seconds + END_S,
        minutes=minutes,
        until_champion=until_champion,
        kernels_log=folder / "logs" / "kernels.log" if needs_kernels else None,
        trust=None if tls is None else create_client_context(tls[0]),
    )


# ---- while it runs ----


def run_and_display_cluster(spec: "LocalClusterSpec", folder: Path, *, plain: bool, as_json: bool) -> int:
    """Run the cluster and show it. Returns the exit code."""
    import asyncio
    import resource

    from managers.report.text_format import count_with_noun, format_short_duration, join_names
    from p2p.cli.stored_node import load_stored_settings
    from p2p.cli.views.displays import choose_display
    from p2p.cli.views.ending import print_ending
    from p2p.cli.views.live_view import SummaryFeed
    from p2p.cli.views.local_cluster import ClusterJsonLinesDisplay, FinalJsonLine, render_cluster, summarize_cluster
    from p2p.cli.views.status import StatusRenderFunctions
    from p2p.local_cluster.runner import run_cluster
    from p2p.node.monitoring.coordination_log import log_to_folder

    renderer = StatusRenderFunctions(partial(render_cluster, summaries=SummaryFeed()), summarize_cluster, summary_s=5.0)
    with ExitStack() as stack:
        stack.enter_context(log_to_folder(folder / "logs", debug=False))
        display = choose_display(stack, renderer, ClusterJsonLinesDisplay if as_json else None, plain=plain)
        display.show_message(f"dashboard: {spec.plans[0].url}/dashboard (available as soon as the nodes have started)")
        activity = f"training {join_names(spec.games)}" if spec.names_games else "training"
        display.show_message(
            f"{activity} on {count_with_noun(len(spec.plans), 'node')} in {folder}; press Ctrl-C to stop"
        )
        if (first_node := spec.plans[0]).tls is not None:
            certificate = shlex.quote(str(first_node.tls[0]))
            command = f"{locate_program('ringrift')} status --url {first_node.url}"
            display.show_message(f"to query a node: SSL_CERT_FILE={certificate} {command}")
        result = asyncio.run(run_cluster(spec, display))

    if as_json:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        line = FinalJsonLine(
            code=result.code,
            reached=result.reached,
            seconds=result.seconds,
            cpu_s=usage.ru_utime + usage.ru_stime,
            files=list_champion_files(spec, result),
            vs_bundled=result.view.bundled_results,
        )
        typer.echo(line.model_dump_json())
    else:
        typer.echo(f"took {format_short_duration(result.seconds)}")
        print_ending(load_stored_settings(spec.plans[0].folder))
    return result.code


def list_champion_files(spec: "LocalClusterSpec", result: "LocalClusterResult") -> dict[str, tuple[str, ...]]:
    """Return the paths of the champions that the nodes have installed, by game."""
    from p2p.local_cluster.status_snapshot import installed_champion

    files = {}
    for game in dict.fromkeys((*spec.games, *result.view.games)):
        folders = [node.plan.folder for node in result.view.nodes if installed_champion(node, game) is not None]
        if folders:
            files[game] = tuple(str(folder / "models" / f"canonical_{game}.pth") for folder in folders)
    return files
