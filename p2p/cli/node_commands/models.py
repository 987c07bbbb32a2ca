"""The commands `ringrift models`: list, upload, download and label the nets of a cluster."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p.cli.console import make_console
from p2p.cli.shared_options import GameOption, resolve_game
from p2p.cli.target_node import (
    FolderOption,
    RawJsonOption,
    UrlOption,
    call_node,
    call_or_read_node,
    parse_response,
    resolve_node_target,
)

if TYPE_CHECKING:
    from managers.report.learning.records import ModelRow
    from p2p.cli.cluster_lookup import ClusterLookup
    from p2p.client.nets import NetClient

models = typer.Typer()

GrowOption = Annotated[
    str | None, typer.Option(metavar="SIZE", help="Grow the net for --game to this size, such as micro, and train it.")
]
NetArgument = Annotated[
    str, typer.Argument(metavar="NET", help="A name, a digest, a version such as v3, champion, current or expert.")
]
SearchOption = Annotated[str | None, typer.Option(help="List only nets with this name, note, version, role or digest.")]
NameOption = Annotated[str | None, typer.Option(help="A unique name. Nets with a name are never deleted.")]
NoteOption = Annotated[str | None, typer.Option(help="A note of up to 1,000 characters.")]


@models.callback(invoke_without_command=True)
def list_models(
    context: typer.Context,
    game: GameOption = None,
    grow: GrowOption = None,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
    search: SearchOption = None,
) -> None:
    """List the nets of all games: versions, roles, Elo; or grow the current net of a game."""
    if context.invoked_subcommand is not None:
        if as_json or any(option is not None for option in (game, grow, url, data_dir, search)):
            raise typer.BadParameter(f"put the options after `{context.invoked_subcommand}`")
        return
    from p2p.api.schemas.responses import ModelsResponse, QueuedJobResponse
    from p2p.cli.views.cluster_tables import models_table
    from p2p.client.nets import build_models_path
    from ringrift_core.game.config_key import ConfigKey

    node = resolve_node_target(url, data_dir)
    if grow is not None:
        from p2p.cli.cluster_lookup import ClusterLookup

        games = (game,) if game else ClusterLookup(node).games
        if len(games) != 1:
            raise typer.BadParameter("--grow requires --game, because the cluster trains several games")
        key = ConfigKey.parse_typed(games[0])
        body = {"board_type": key.board_type, "num_players": key.players, "size": grow}
        content = call_node(node, "/admin/train", "POST", body)
        if as_json:
            typer.echo(content)
        else:
            typer.echo(f"{parse_response(QueuedJobResponse, content).job} will train the net of {key} as a {grow} net")
        return

    content = call_or_read_node(node, build_models_path(game, search))
    if as_json:
        typer.echo(content)
        return
    listing = parse_response(ModelsResponse, content)
    make_console().print(models_table(listing.models))
    if listing.total > len(listing.models):
        typer.echo(f"Showing {len(listing.models):,} of {listing.total:,} nets. Use --game or --search for older ones.")


@models.command()
def upload(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="A .pth or .safetensors net of at most 1 GiB.")],
    name: NameOption = None,
    note: NoteOption = None,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Add a net to the cluster without promoting it; by default it is named after its file."""
    with _open_net_client(url, data_dir) as (client, _cluster):
        net = client.upload(file, name=name, note=note)
    _print_net_label(net, as_json=as_json)


@models.command()
def download(
    net: NetArgument,
    out: Annotated[Path, typer.Option("--out", "-o", help="The file to write, or a folder for it.")] = Path(),
    game: GameOption = None,
    url: UrlOption = None,
    data_dir: FolderOption = None,
) -> None:
    """Save a net of the cluster, and print the path of the file."""
    from ringrift_core.registry.model_files import file_sha256
    from ringrift_core.storage import write_atomic

    with _open_net_client(url, data_dir) as (client, cluster):
        if bundled_file := cluster.find_bundled_file(net, game):
            path = _prepare_download_path(out, f"expert-{bundled_file.name}", file_sha256(bundled_file))
            write_atomic(path, bundled_file.read_bytes())
        elif cluster.is_stopped:
            model = cluster.find_net(net, game and resolve_game(game, None, None))
            path = _prepare_download_path(out, model.filename, model.sha256)
            write_atomic(path, cluster.read_stored_net(model))
        else:
            model = client.find(net, game, cluster.games)
            path = _prepare_download_path(out, model.filename, model.sha256)
            client.download(model.sha256, path)
    typer.echo(path)


@models.command()
def label(
    net: NetArgument,
    name: NameOption = None,
    note: NoteOption = None,
    game: GameOption = None,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Set or show the name and the note of a net; an empty value removes one."""
    from managers.promotion.net_resolver import bundled_net_name

    with _open_net_client(url, data_dir) as (client, cluster):
        if name is None and note is None:
            model = client.find(net, game, cluster.games)
        elif bundled_name := bundled_net_name(cluster.nets, net):
            model = client.add_bundled(bundled_name, str(cluster.choose_game(game)), name, note)
        else:
            model = client.set_label(client.find(net, game, cluster.games).sha256, name, note)
    _print_net_label(model, as_json=as_json)


def _prepare_download_path(out: Path, filename: str, sha256: str | None) -> Path:
    from ringrift_core.registry.model_files import file_sha256
    from ringrift_core.storage import make_folder

    is_folder = out.is_dir() or not (out.suffix or out.exists())
    path = out / filename if is_folder else out
    if file_sha256(path) not in {None, sha256}:
        raise typer.BadParameter(f"{path} already exists; delete it, or choose another --out")
    make_folder(path.parent)
    return path


@contextmanager
def _open_net_client(url: str | None, data_dir: Path | None) -> Iterator[tuple["NetClient", "ClusterLookup"]]:
    from p2p.cli.cluster_lookup import ClusterLookup
    from p2p.client.nets import NetClient
    from ringrift_core.commands.progress_line import progress_display

    node = resolve_node_target(url, data_dir)
    with progress_display() as line:
        yield NetClient(node.client, line.show), ClusterLookup(node)


def _print_net_label(net: "ModelRow", *, as_json: bool) -> None:
    from managers.state.printable_line import one_line
    from managers.state.records.net_labels import NOTE_CHARS_MAX

    lines = [f"{net.game} {net.sha256[:16]}: {net.name or 'no name'}", *net.note.splitlines()]
    typer.echo(net.model_dump_json() if as_json else "\n".join(one_line(line, NOTE_CHARS_MAX) for line in lines))
