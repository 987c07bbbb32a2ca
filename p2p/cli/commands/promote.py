"""`ringrift promote`: makes a net champion, by a gauntlet or by force, or returns to an earlier champion."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated

import typer

from p2p.cli.shared_options import BoardOption, GameOption, JsonOption, PlayersOption, compile_kernels, resolve_game
from p2p.cli.target_node import NodeTarget, resolve_node_target

DEFAULT_REASON = "by hand, with ringrift promote"
INTERRUPTED = 130  # exit code after Ctrl-C

GamesOption = Annotated[
    int | None, typer.Option(min=1, max=1_000_000, help="Minimum number of games per opponent (default 50).")
]
SyncOption = Annotated[
    bool,
    typer.Option(
        "--sync-to-cluster", help="Wait until every online node has installed the champion; print which nodes have."
    ),
]
ToVersionOption = Annotated[
    str | None,
    typer.Option(
        metavar="VERSION", help="Version, name or digest that --rollback returns to (default: the previous champion)."
    ),
]
ConfigOption = Annotated[
    Path | None, typer.Option(help="Settings file (default for --daemon: config/promotion_daemon.yaml, if it exists).")
]
ForceOption = Annotated[
    bool, typer.Option("--force", help="Promote without playing games, even if the net is blocked.")
]
ReasonOption = Annotated[str, typer.Option(help="Reason for --force or --rollback, kept in the history.")]
UrlOption = Annotated[
    str | None,
    typer.Option("--url", help="URL of a remote node that does the work; a local --model is uploaded to it."),
]


def promote(
    game: GameOption = None,
    board_type: BoardOption = None,
    num_players: PlayersOption = None,
    gauntlet: Annotated[bool, typer.Option("--gauntlet", help="Test --model in a gauntlet (the default).")] = False,
    model: Annotated[Path | None, typer.Option(help="A .pth file, expert, or one of the cluster's nets.")] = None,
    candidate: Annotated[Path | None, typer.Option(help="The same as --gauntlet --model.")] = None,
    games: GamesOption = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Play the gauntlet without promoting the net.")] = False,
    force: ForceOption = False,
    reason: ReasonOption = DEFAULT_REASON,
    sync_to_cluster: SyncOption = False,
    rollback: Annotated[bool, typer.Option("--rollback", help="Undo a promotion and block that net.")] = False,
    to_version: ToVersionOption = None,
    daemon: Annotated[bool, typer.Option("--daemon", help="Test and promote nets, without training.")] = False,
    interval: Annotated[float, typer.Option(min=1, help="Seconds between status lines with --daemon.")] = 300,
    data_dir: Annotated[Path | None, typer.Option(help="Data folder (default: node.data_dir or this folder).")] = None,
    config: ConfigOption = None,
    url: UrlOption = None,
    as_json: JsonOption = False,
) -> None:
    """Make a net champion if it passes a gauntlet, or by force; or return to an earlier champion."""
    if sum((model is not None, candidate is not None, rollback, daemon)) != 1:
        raise typer.BadParameter("use only one of --model, --candidate, --rollback and --daemon")
    plays = gauntlet or dry_run
    _validate_mode_flags(force=force, plays=plays, has_model=model is not None, has_net=not (rollback or daemon))
    if to_version is not None and not rollback:
        raise typer.BadParameter("--to-version needs --rollback")
    if url is not None and data_dir is not None:
        raise typer.BadParameter("--url is for a remote node and cannot be combined with --data-dir")
    from managers.promotion.records import PromotionRequest
    from p2p.api.schemas.requests import RollbackRequest
    from p2p.cli.cluster_lookup import ClusterLookup
    from p2p.cli.promotion import command
    from p2p.cli.promotion.target import find_rollback_game, locate_model, resolve_rollback_target
    from ringrift_core.game.config_key import ConfigKey

    path = model or candidate
    key = ConfigKey.parse(resolve_game(game, board_type, num_players))
    names_game = (game, board_type, num_players) != (None, None, None)
    settings = command.load_promote_settings(config, data_dir, daemon=daemon, games=(str(key),) if names_game else None)
    http = None if url is None else resolve_node_target(url, None).http
    cluster = ClusterLookup(NodeTarget(http, settings.node.data_dir), settings)
    _warn_unapplied_file(config, cluster.node, daemon=daemon)
    if rollback and game is None and (board_type is None or num_players is None):
        key = find_rollback_game(cluster, board_type, num_players)
    if http is None:
        compile_kernels()
    with _hint_on_interrupt(has_gauntlet=not (force or rollback)):
        if daemon:
            code = command.run_promotion_daemon(settings, interval, http)
        elif path is None:
            target = RollbackRequest.from_target(key, resolve_rollback_target(cluster, to_version, key), reason)
            code = command.run_rollback_command(settings, target, as_json=as_json, http=http)
        else:
            model_path, key = locate_model(cluster, path, (game, board_type, num_players))
            request = PromotionRequest.from_key(key, model_path, gauntlet_games=games, force=force, reason=reason)
            code = command.promote_net(settings, request, dry=dry_run, sync=sync_to_cluster, as_json=as_json, http=http)
    raise typer.Exit(code)


def _warn_unapplied_file(file: Path | None, target: NodeTarget, *, daemon: bool) -> None:
    """Warn about settings in the file that a running node ignores, because it promotes by its own settings."""
    from p2p.cli.promotion.command import DAEMON_CONFIG
    from p2p.cli.unapplied_settings import warn_if_node_runs

    if file is not None or (daemon and DAEMON_CONFIG.is_file()):
        warn_if_node_runs(file or DAEMON_CONFIG, target, applied={"promotion.distribution_timeout_seconds"})


def _validate_mode_flags(*, force: bool, plays: bool, has_model: bool, has_net: bool) -> None:
    if force and (plays or not has_model):
        raise typer.BadParameter("--force requires --model, and cannot be combined with --gauntlet or --dry-run")
    if plays and not has_net:
        raise typer.BadParameter("--gauntlet and --dry-run require --model or --candidate")


@contextmanager
def _hint_on_interrupt(*, has_gauntlet: bool) -> Iterator[None]:
    try:
        yield
    except KeyboardInterrupt:
        typer.echo("stopped; `ringrift models` shows whether the champion has already changed", err=True)
        if has_gauntlet:
            typer.echo("an unfinished gauntlet will resume the next time this command or a loop runs", err=True)
        raise typer.Exit(INTERRUPTED) from None
