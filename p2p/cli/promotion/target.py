"""Finds the net and the game that the options of `ringrift promote` mean."""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import typer

from managers.promotion.net_importer import model_path_for_digest
from managers.promotion.net_resolver import DIGEST_PREFIX, UnknownNetError, bundled_net_name
from p2p.cli.cluster_lookup import ClusterLookup
from p2p.cli.shared_options import resolve_game
from p2p.client.nets import NetClient
from p2p.client.node_http import NodeHttp
from ringrift_core.commands.progress_line import progress_display
from ringrift_core.errors import InvalidArgumentError, PreconditionError, RingriftError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.formats.checkpoint_metadata import parse_description, parse_zip_comment
from ringrift_core.players.names import EXPERTS, expert_net_path, normalize_player_name
from ringrift_core.registry.model_files import SIZE_MAX
from ringrift_core.storage import read_bounded

GameOptions = tuple[str | None, str | None, int | None]  # --game, --board-type and --num-players


def locate_model(cluster: ClusterLookup, path: Path, options: GameOptions) -> tuple[Path, ConfigKey]:
    """Return the path at which the node finds the net of --model, and its game. Uploads a file to a remote node."""
    http = cluster.node.http
    if bundled_net_name((), str(path)) and (http is not None or bundled_net_name(cluster.nets, str(path))):
        key = cluster.choose_game(*options)
        path = resolve_model_argument(path, key, http)
    elif http is None:
        path, key = _locate_in_folder(cluster, path, options)
    else:
        path, key = _locate_on_remote_node(cluster, path, options)
    return path, key


def find_rollback_game(cluster: ClusterLookup, board_type: str | None, num_players: int | None) -> ConfigKey:
    """Choose the game to roll back. If several with a champion fit, prefer the one that the cluster trains."""
    games_with_champion = cluster.games_with_champion
    default = resolve_game(None, board_type, num_players)
    if len(games_with_champion) > 1 and len(cluster.games) == 1:
        default = str(cluster.choose_game(None, board_type, num_players))
    return choose_rollback_game(games_with_champion, board_type, num_players, ConfigKey.parse(default))


def resolve_rollback_target(cluster: ClusterLookup, typed: str | None, key: ConfigKey) -> str | None:
    """Turn --to-version into a number or a digest. The node resolves numbers, because it refuses ambiguous ones."""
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
            return path, default  # the code that reads the file reports what is wrong with it
        raise
    return cluster.fetch_file(net), ConfigKey.parse(net.game)


def _locate_on_remote_node(cluster: ClusterLookup, path: Path, options: GameOptions) -> tuple[Path, ConfigKey]:
    """Find a net on a remote node, or upload it. A file on the node has priority over a local file of that name."""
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
                line.print_warning(f"note: using {path} on the node; `ringrift models upload` sends the local file")
            return path, cluster.choose_game(*options)
        if path.is_file():
            upload = client.upload_without_adding(path, game)
            return Path(str(upload.model_path)), ConfigKey.parse(str(upload.game))

    if net is None:
        raise InvalidArgumentError(
            f"{path}: this file does not exist, here or in models/ on the node, and the cluster has no such net; "
            "`ringrift models` lists its nets"
        )
    return Path(model_path_for_digest(net.sha256)), ConfigKey.parse(net.game)


def resolve_model_argument(path: Path, key: ConfigKey, http: NodeHttp | None) -> Path:
    """Return the path that --model means. A bundled net stays a name for a remote node, which has its own file."""
    name = normalize_player_name(str(path))
    if name not in EXPERTS:
        return path
    return expert_net_path(key, name) if http is None else Path(name)


def choose_rollback_game(
    champions: Sequence[str], board_type: str | None, num_players: int | None, default: ConfigKey
) -> ConfigKey:
    """Choose the game among `champions` that matches the options. If several match, prefer the default.

    Raises PreconditionError if there is none. Raises InvalidArgumentError if the choice is ambiguous.
    """
    keys = [ConfigKey.parse(name) for name in champions]
    matches = [key for key in keys if board_type in {None, key.board_type} and num_players in {None, key.players}]
    if len(matches) == 1:
        return matches[0]
    if default in matches:
        typer.echo(f"note: several games have champions; rolling back {default} (--game chooses another)", err=True)
        return default
    if matches:
        names = [str(key) for key in matches]
        raise InvalidArgumentError(
            f"{', '.join(names)} have champions; choose which one to roll back, for example --game {names[0]}"
        )
    verb = "has" if len(champions) == 1 else "have"
    text = f"only {', '.join(champions)} {verb} one" if champions else "no game has one"
    raise PreconditionError(f"no champion to roll back: {text}")


def read_net_config_key(path: Path, default: ConfigKey) -> ConfigKey:
    """Read the game of the net in a file. Returns `default` for an unreadable file, which the promotion reports."""
    with suppress(RingriftError):
        header = parse_zip_comment(read_bounded(path, SIZE_MAX))
        if header is not None:
            return parse_description(path, header).key
        from ringrift_core.nn.formats.checkpoint import load_checkpoint  # torch takes seconds to import

        return load_checkpoint(path).net.key
    return default
