"""Carries out `ringrift promote`, prints the result and returns the exit code.

0: the net was promoted, or would be in a dry run; 1: it was not.
"""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import typer

from managers.promotion.records import PromotionRequest, PromotionResult
from managers.state.records.tasks import AblationResult, OpponentResult
from p2p.api.schemas.requests import RollbackRequest
from p2p.client.nets import NetClient
from p2p.client.node_http import NodeHttp
from p2p.node.manual_promotion import (
    dry_run_promotion,
    format_result_summary,
    promote,
    rollback,
    run_interruptible,
    run_or_watch_promotions,
    wait_for_champion_install,
)
from ringrift_core.commands.progress_line import progress_display
from ringrift_core.config.loading import load_settings
from ringrift_core.config.readers.env_file import NODE_CONF
from ringrift_core.config.readers.strict_yaml import Plain
from ringrift_core.config.schema import Settings
from ringrift_core.errors import InvalidArgumentError, PreconditionError, RingriftError
from ringrift_core.evaluation.ratings.estimates import EloScale, format_elo
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.formats.checkpoint_metadata import parse_description, parse_zip_comment
from ringrift_core.registry.model_files import SIZE_MAX
from ringrift_core.storage import read_bounded

DAEMON_CONFIG = Path("config/promotion_daemon.yaml")  # settings of --daemon without --config
TABLE_HEADER = f"{'opponent':22} {'games':>6} {'wins':>6} {'share':>7}  {'95 %':15} outcome"


def load_promote_settings(
    config: Path | None, data_dir: Path | None, *, daemon: bool, games: tuple[str, ...] | None = None
) -> Settings:
    """Load the settings from file, environment and options; for the daemon, promotion.auto_promote is on.

    Without `config` the daemon reads DAEMON_CONFIG, if that exists. `games` are those that the daemon evaluates;
    None: those in the settings. Without the daemon they are ignored.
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
        where = "nothing was distributed"
        if not dry and result.sha256 is not None:
            where = run_interruptible(wait_for_champion_install(settings, request.config_key, result.sha256, http))
        typer.echo(f"--sync-to-cluster: {where}", err=True)
    return 0 if result.succeeded else 1


def choose_rollback_game(
    champions: Sequence[str], board_type: str | None, num_players: int | None, default: ConfigKey
) -> ConfigKey:
    """The game with a champion that matches the options, of several the default one.

    PreconditionError if there is none; InvalidArgumentError if the choice is ambiguous.
    """
    keys = [ConfigKey.parse(name) for name in champions]
    fits = [it for it in keys if board_type in {None, it.board_type} and num_players in {None, it.players}]
    if len(fits) == 1:
        return fits[0]
    if default in fits:
        typer.echo(f"note: several games have champions; rolling back {default} (--game chooses another)", err=True)
        return default
    if fits:
        names = [str(it) for it in fits]
        raise InvalidArgumentError(
            f"{', '.join(names)} have champions; choose which one to roll back, for example --game {names[0]}"
        )
    text = f"only {', '.join(champions)} have one" if champions else "no game has one"
    raise PreconditionError(f"no champion to roll back: {text}")


def read_net_config_key(path: Path, default: ConfigKey) -> ConfigKey:
    """The game of the net in a file; `default` if it cannot be read, which the promotion then reports."""
    with suppress(RingriftError):
        header = parse_zip_comment(read_bounded(path, SIZE_MAX))
        if header is not None:
            return parse_description(path, header).key
        from ringrift_core.nn.formats.checkpoint import load_checkpoint  # noqa: PLC0415 - torch takes seconds to import

        return load_checkpoint(path).net.key
    return default


def roll_back(settings: Settings, request: RollbackRequest, *, as_json: bool, http: NodeHttp | None = None) -> int:
    """Roll a champion back, print the result and return the exit code."""
    result = run_interruptible(rollback(settings, request, http))
    if as_json:
        typer.echo(result.model_dump_json())
    elif result.success:
        before = _format_version(result.from_version, result.from_sha256)
        versions = f"{before} is blocked, {_format_version(result.to_version, result.to_sha256)} is champion"
        typer.echo(f"{result.model_id}: {versions} ({result.reason})\n{result.canonical_path or 'not installed yet'}")
    else:
        typer.echo(f"{result.model_id}: not rolled back: {result.failure_reason}")
    return 0 if result.success else 1


def _format_version(number: int | None, sha256: str | None) -> str:
    """Name a net by its digest and, if it has one, its version number, which other nets may have too."""
    digits = str(sha256)[:16]
    return digits if number is None else f"version {number} ({digits})"


def run_promotion_daemon(settings: Settings, interval_s: float, http: NodeHttp | None = None) -> int:
    """Evaluate and promote until a signal comes, or the running node that does so ends; returns the exit code."""
    run_interruptible(run_or_watch_promotions(settings, interval_s, typer.echo, http))
    return 0


def format_result(result: PromotionResult) -> str:
    """Format the result of a promotion as text."""
    lines = [TABLE_HEADER] if result.met else []
    matchups: dict[str, OpponentResult | AblationResult] = dict(zip(result.win_rates, result.met, strict=True))
    matchups |= {ablation.opponent: ablation for ablation in result.ablations}
    for who, matchup in matchups.items():
        bounds = f"{matchup.low:.1%}-{matchup.high:.1%}"
        lines.append(f"{who:22} {matchup.games:6} {matchup.wins:6} {matchup.share:7.1%}  {bounds:15} {matchup.outcome}")
    if result.vs_bundled is not None:
        lines.append(f"The net {result.vs_bundled.summary}")
    if result.elo is not None:
        scale: EloScale = "old" if result.vs_bundled is None else "ladder"
        lines.append(f"Elo {format_elo(result.elo, result.elo_margin, result.elo_bound, scale)}")
    lines.append(format_result_summary(result.model_copy(update={"win_rates": {}})))
    lines += [text for text in (result.canonical_path, result.remark) if text]
    return "\n".join(lines)
