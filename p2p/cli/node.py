"""`ringrift-p2p`: runs a node, or a cluster of them on this machine, and queries running nodes."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, NoReturn

import typer

from p2p.cli.command_groups import SectionedHelpGroup
from p2p.cli.exit_codes import run_and_exit
from p2p.cli.node_commands.config import config as config_commands
from p2p.cli.node_commands.doctor import doctor
from p2p.cli.node_commands.events import events, incidents
from p2p.cli.node_commands.guard import PASS_THROUGH_ARGS, guard
from p2p.cli.node_commands.jobs import jobs
from p2p.cli.node_commands.learning_curves import curves
from p2p.cli.node_commands.models import models
from p2p.cli.node_commands.nodes import nodes
from p2p.cli.node_commands.notify import notify
from p2p.cli.node_commands.status import probe, status
from p2p.cli.node_commands.tokens import tokens
from p2p.cli.node_commands.up import up
from p2p.cli.node_commands.voters import voters
from p2p.cli.rental.rent import rent
from p2p.cli.shared_options import (
    GameListOption,
    NodeConfOption,
    ProfileOption,
    SetOption,
    VersionOption,
    pause_gc_for_imports,
)

if TYPE_CHECKING:
    from ringrift_core.config.readers.strict_yaml import Plain

app = typer.Typer(name="ringrift-p2p", cls=SectionedHelpGroup, pretty_exceptions_enable=False)
for command in (up, status, probe, events, incidents, curves, doctor, rent):
    app.command()(command)
app.command(context_settings=PASS_THROUGH_ARGS)(guard)
app.add_typer(config_commands, name="config")
app.add_typer(jobs, name="jobs")
app.add_typer(models, name="models")
app.add_typer(nodes, name="nodes")
app.add_typer(notify, name="notify")
app.add_typer(tokens, name="tokens")
app.add_typer(voters, name="voters")


BootstrapExpectOption = Annotated[
    int | None,
    typer.Option(
        help="Number of nodes that must agree to form a cluster (default: a majority, counting the peers "
        "and this node)."
    ),
]
SpotOption = Annotated[
    bool | None,
    typer.Option("--spot", help="The machine may be reclaimed at any time, so the node is the last choice as a voter."),
]
AdvertiseOption = Annotated[
    str | None, typer.Option(help="HOST:PORT at which other nodes reach this one (default: the listen address).")
]


@app.callback(invoke_without_command=True)
def ringrift_p2p(
    context: typer.Context,
    node_id: Annotated[str | None, typer.Option(help="Name of this node (default: the host name).")] = None,
    peers: Annotated[
        str | None, typer.Option(help="Nodes to contact first, by address or URL, such as gpu-1:8770,gpu-2:8770.")
    ] = None,
    port: Annotated[
        int | None, typer.Option(help="Port to listen on (default: 8770); 0 picks a free one and prints it.")
    ] = None,
    host: Annotated[
        str | None, typer.Option(help="Address to listen on (default: 127.0.0.1); any other needs an admin token.")
    ] = None,
    advertise: AdvertiseOption = None,
    bootstrap_expect: BootstrapExpectOption = None,
    spot: SpotOption = None,
    data_dir: Annotated[Path | None, typer.Option(help="Data folder (default: node.data_dir or this folder).")] = None,
    profile: ProfileOption = None,
    config: Annotated[Path | None, typer.Option(help="Settings file, such as config/unified_loop.yaml.")] = None,
    node_conf: NodeConfOption = None,
    assignments: SetOption = None,
    game: GameListOption = None,
    tls_cert: Annotated[Path | None, typer.Option(help="PEM certificate chain, the node's certificate first.")] = None,
    tls_key: Annotated[Path | None, typer.Option(help="PEM key of --tls-cert.")] = None,
    admin_token_file: Annotated[
        Path | None, typer.Option(help="File with the admin token, which is needed to make changes.")
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print events as JSON, one object per line.")] = False,
    stopped_at: Annotated[float | None, typer.Option(hidden=True, help="When `up` will stop this node.")] = None,
    test_newest: Annotated[bool, typer.Option("--test-newest", hidden=True, help="For `up --until-tested`.")] = False,
    version: VersionOption = False,  # noqa: ARG001 - its callback prints it
) -> None:
    """Run a RingRift node until SIGTERM or Ctrl-C, or one of the commands below."""
    if context.invoked_subcommand is not None:
        _reject_options_before_command(context)
        return
    with pause_gc_for_imports():
        from p2p.cli.commands.loop import load_cli_settings, parse_game_options, run_foreground_node
        from p2p.node.running import NodeRunOptions

    flags = {
        "node.node_id": node_id,
        "node.peers": peers,
        "node.port": port,
        "node.host": host,
        "node.advertise": advertise,
        "node.bootstrap_expect": bootstrap_expect,
        "node.spot": spot,
        "node.data_dir": _path_to_str(data_dir),
        "node.tls_cert": _path_to_str(tls_cert),
        "node.tls_key": _path_to_str(tls_key),
        "node.admin_token_file": _path_to_str(admin_token_file),
    }
    overrides: dict[str, Plain] = {path: value for path, value in flags.items() if value is not None}
    games = parse_game_options(game, None, None)
    loaded = load_cli_settings(config, profile, assignments or [], overrides, games, node_conf)
    for warning in loaded.remarks:
        typer.echo(f"note: {warning}", err=True)
    options = NodeRunOptions(must_listen=True, stopped_at=stopped_at, tests_newest=test_newest)
    raise typer.Exit(run_foreground_node(loaded, options, plain=True, as_json=as_json))


def main() -> NoReturn:
    """Run a command. An expected error becomes one line on standard error, and an exit code."""
    run_and_exit(app)


def _path_to_str(path: Path | None) -> str | None:
    return None if path is None else str(path)


def _reject_options_before_command(context: typer.Context) -> None:
    """Raise BadParameter if an option comes before a command, where it would have no effect."""
    for name in context.params:
        source = context.get_parameter_source(name)
        if source is not None and source.name == "COMMANDLINE":
            option = next((param.opts[0] for param in context.command.params if param.name == name), name)
            raise typer.BadParameter(
                f"{option} has no effect before a command; put it after {context.invoked_subcommand}, if that "
                "command accepts it"
            )
