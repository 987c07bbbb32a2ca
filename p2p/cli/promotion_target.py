"""Finds the net and the game that the options of `ringrift promote` mean."""

import os
from contextlib import suppress
from pathlib import Path

from managers.promotion.net_importer import model_path_for_digest, require_readable_net
from managers.promotion.net_resolver import DIGEST_PREFIX, UnknownNetError, bundled_net_name
from p2p.cli.cluster_lookup import ClusterLookup
from p2p.cli.shared_options import resolve_game
from p2p.client.nets import NetClient
from p2p.node import manual_promotion
from p2p.node.promote_command import choose_rollback_game, read_net_config_key
from ringrift_core.commands.progress_line import progress_display
from ringrift_core.config.schema import Settings
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.config_key import ConfigKey

GameOptions = tuple[str | None, str | None, int | None]  # --game, --board-type and --num-players


def locate_model(cluster: ClusterLookup, path: Path, options: GameOptions, *, dry_run: bool) -> tuple[Path, ConfigKey]:
    """The path at which the node finds the net of --model, and its game. Uploads a local file to a remote node.

    NotFinalizedError for a net that must not be registered in the local folder yet.
    """
    http = cluster.node.http
    if bundled_net_name((), str(path)) and (http is not None or bundled_net_name(cluster.nets, str(path))):
        key = cluster.choose_game(*options)
        path = manual_promotion.resolve_model_argument(path, key, http)
    elif http is None:
        path, key = _locate_in_folder(cluster, path, options)
    else:
        path, key = _locate_on_remote_node(cluster, path, options)
    if http is None and not dry_run and os.path.isfile(path):
        require_readable_net(path, cluster.schema)
    return path, key


def find_rollback_game(
    cluster: ClusterLookup, settings: Settings, board_type: str | None, num_players: int | None
) -> ConfigKey:
    """The game with a champion that fits the options; of several, the one that the cluster trains."""
    champions = manual_promotion.run_interruptible(manual_promotion.games_with_champions(settings, cluster.node.http))
    default = resolve_game(None, board_type, num_players)
    if len(champions) > 1 and len(cluster.games) == 1:
        default = str(cluster.choose_game(None, board_type, num_players))
    return choose_rollback_game(champions, board_type, num_players, ConfigKey.parse(default))


def resolve_rollback_target(cluster: ClusterLookup, typed: str | None, key: ConfigKey) -> str | None:
    """The number or digest for --to-version. The node resolves numbers, because it refuses ambiguous ones."""
    if typed is None:
        return None
    number = typed.lower().removeprefix("v")
    if number.isdecimal() or DIGEST_PREFIX.fullmatch(typed):
        return number
    return cluster.find_net(typed, str(key)).sha256


def _locate_in_folder(cluster: ClusterLookup, path: Path, options: GameOptions) -> tuple[Path, ConfigKey]:
    default = ConfigKey.parse(resolve_game(*options))
    if os.path.isfile(path):
        return path, default if any(options) else read_net_config_key(path, default)
    try:
        net = cluster.find_net(str(path), str(cluster.choose_game(*options)) if any(options) else None)
    except UnknownNetError:
        if path.suffix or os.path.exists(path):
            return path, default  # whoever reads the file says what is wrong with it
        raise
    return cluster.fetch_file(net), ConfigKey.parse(net.game)


def _locate_on_remote_node(cluster: ClusterLookup, path: Path, options: GameOptions) -> tuple[Path, ConfigKey]:
    """A file on the node has priority over a local one, as in releases without uploads."""
    game = None
    if any(options):
        game = resolve_game(*options) if path.is_file() else str(cluster.choose_game(*options))
    net = None
    with suppress(UnknownNetError):
        net = cluster.find_net(str(path), game)
    with progress_display() as line:
        client = NetClient(cluster.node.client, show_progress=line.show)
        if net is None and client.node_has_net_file(str(path), ConfigKey.parse(resolve_game(*options))):
            if path.is_file():
                line.print_warning(f"note: using {path} on the node; `ringrift-p2p models upload` sends the local file")
            return path, cluster.choose_game(*options)
        if path.is_file():
            sent = client.upload_without_adding(path, game)
            return Path(str(sent.model_path)), ConfigKey.parse(str(sent.game))
    if net is None:
        raise InvalidArgumentError(
            f"{path}: this file does not exist, here or in models/ on the node, and the cluster has no such net; "
            "`ringrift-p2p models` lists its nets"
        )
    return Path(model_path_for_digest(net.sha256)), ConfigKey.parse(net.game)
