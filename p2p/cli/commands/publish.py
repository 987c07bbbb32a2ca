"""`ringrift publish`: writes the champions of a data folder into a folder that a server can follow."""

from pathlib import Path
from typing import Annotated

import typer


def publish(
    target: Annotated[
        Path, typer.Argument(metavar="FOLDER", help="A new folder, or one that an earlier `publish` has written.")
    ],
    data_dir: Annotated[Path, typer.Option(help="Data folder of a running or stopped node, or a backup.")] = Path(),
) -> None:
    """Write the champions, their ratings and a model card into a folder, for `serve --follow` or a model hub."""
    from managers.audit.valid_ratings import with_valid_ratings
    from managers.machine.node_folder import NodeFolder
    from managers.serving.champion_ratings import build_player_rating
    from p2p.cli.stored_node import peek_stored_state
    from ringrift_core.errors import StorageError
    from ringrift_core.registry.model_files import ModelFiles
    from ringrift_core.serving import published_champions as published

    folder = NodeFolder(data_dir.absolute())
    champions = {}
    nets = {}
    for game, learner in sorted(with_valid_ratings(peek_stored_state(folder)).learners.items()):
        if learner.champion is None:
            continue
        try:
            nets[game] = ModelFiles(folder.models).read_blob(learner.champion)
        except StorageError as error:
            advice = "start the node so that it can fetch the net, or use the folder of another node"
            raise StorageError(f"cannot read the champion of {game} ({error}); {advice}") from error
        rating = build_player_rating(learner, learner.champion)
        champions[game] = published.PublishedChampion(sha256=learner.champion, rating=rating)
    if not champions:
        raise StorageError(f"{folder.root} has no champion yet, so there is nothing to publish")

    published.write_published_folder(target, published.ChampionManifest(champions=champions), nets)
    for game, champion in champions.items():
        strength = published.describe_rating(champion.rating)
        player = published.name_top_player(champion.rating)
        typer.echo(f"{game}: the champion {strength}; difficulties 9 and 10 use {player}")
    typer.echo(f"Wrote {target}. Copy it to your server, and give it to `ringrift serve --follow` there.")
