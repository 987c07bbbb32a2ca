"""Carries out `ringrift promote`, prints the result and returns the exit code.

0: the net was promoted, or would be in a dry run; 1: it was not, or its file cannot be installed.
"""

from pathlib import Path

import typer

from managers.promotion.records import PromotionRequest
from p2p.api.schemas.requests import RollbackRequest
from p2p.cli.promotion.daemon import run_or_watch_promotions
from p2p.cli.promotion.dry_run import dry_run_promotion
from p2p.cli.promotion.operations import promote, rollback, run_interruptible, wait_for_champion_install
from p2p.cli.views.promotion import format_result
from p2p.client.nets import NetClient
from p2p.client.node_http import NodeHttp
from ringrift_core.commands.progress_line import progress_display
from ringrift_core.config.loading import load_settings
from ringrift_core.config.readers.env_file import NODE_CONF
from ringrift_core.config.readers.strict_yaml import Plain
from ringrift_core.config.schema import Settings

DAEMON_CONFIG = Path("config/promotion_daemon.yaml")  # settings of --daemon without --config


def load_promote_settings(
    config: Path | None, data_dir: Path | None, *, daemon: bool, games: tuple[str, ...] | None = None
) -> Settings:
    """Load the settings from the file, the environment and the options.

    The daemon turns promotion.auto_promote on, and without `config` reads DAEMON_CONFIG if that exists. It evaluates
    `games`, or by default the games in the settings. The other modes ignore `games`.
    """
    overrides: dict[str, Plain] = {}
    if data_dir is not None:
        overrides["node.data_dir"] = str(data_dir)
    if daemon:
        overrides["promotion.auto_promote"] = True
        if games is not None:
            overrides["games"] = games
        if config is None and DAEMON_CONFIG.is_file():
            config = DAEMON_CONFIG
            typer.echo(f"note: using the settings in {config}", err=True)
    loaded = load_settings(config, overrides=overrides, node_conf=NODE_CONF)
    for warning in loaded.remarks:
        typer.echo(f"note: {warning}", err=True)
    return loaded.settings


def promote_net(
    settings: Settings, request: PromotionRequest, *, dry: bool, sync: bool, as_json: bool, http: NodeHttp | None = None
) -> int:
    """Promote a net, by gauntlet or by force, print the result and return the exit code."""
    with progress_display() as line:
        if dry and http is not None:
            client = NetClient(http, show_progress=line.show)
            result = client.run_dry_gauntlet(request.model_path, str(request.config_key), request.gauntlet_games)
        elif dry:
            result = dry_run_promotion(settings, request, line.show)
        else:
            result = run_interruptible(promote(settings, request, line.show, http))
    typer.echo(result.model_dump_json() if as_json else format_result(result))

    if sync:
        summary = "nothing was distributed"
        if not dry and result.sha256 is not None:
            summary = run_interruptible(wait_for_champion_install(settings, request.config_key, result.sha256, http))
        typer.echo(f"--sync-to-cluster: {summary}", err=True)
    return 0 if result.succeeded else 1


def run_rollback_command(
    settings: Settings, request: RollbackRequest, *, as_json: bool, http: NodeHttp | None = None
) -> int:
    """Roll a champion back, print the result and return the exit code."""
    result = run_interruptible(rollback(settings, request, http))
    if as_json:
        typer.echo(result.model_dump_json())
    elif result.success:
        old_champion = _format_version(result.from_version, result.from_sha256)
        new_champion = _format_version(result.to_version, result.to_sha256)
        versions = f"{old_champion} is blocked, {new_champion} is champion"
        installation = result.canonical_path or result.failure_reason or "not installed yet"
        typer.echo(f"{result.model_id}: {versions} ({result.reason})\n{installation}")
    else:
        typer.echo(f"{result.model_id}: not rolled back: {result.failure_reason}")
    return 0 if result.success and result.failure_reason is None else 1


def _format_version(number: int | None, sha256: str | None) -> str:
    """Name a net by its digest, and by its version if it has one. A version alone may be ambiguous."""
    digits = str(sha256)[:16]
    return digits if number is None else f"version {number} ({digits})"


def run_promotion_daemon(settings: Settings, interval_s: float, http: NodeHttp | None = None) -> int:
    """Evaluate and promote nets until interrupted, or watch a running node until it stops. Returns the exit code."""
    run_interruptible(run_or_watch_promotions(settings, interval_s, typer.echo, http))
    return 0
