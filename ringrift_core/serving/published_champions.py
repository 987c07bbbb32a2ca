"""The folder that `ringrift publish` writes and `ringrift serve` follows (docs/formats/versions.md).

The manifest names each net by its digest and holds its rating, so a reader can tell a complete copy from a partial
one, in whatever order the files arrive. Loads no kernels.
"""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Literal

from pydantic import BaseModel, Field, ValidationError

from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.play.schemas import PlayerRating
from ringrift_core.serving.web_game.difficulty_ladder import may_replace_bundled_net
from ringrift_core.storage import fsync_folder, make_folder, read_bounded, translate_write_errors, write_atomic

MANIFEST = "champions.json"
MODEL_CARD = "README.md"  # the name under which model hubs show it
MANIFEST_BYTES_MAX = 1 << 20
GAME_PATTERN = "|".join(map(str, CONFIG_KEYS))
NET_FILE = re.compile(rf"({GAME_PATTERN})-[0-9a-f]{{12}}\.pth")
CARD = """\
---
library_name: ringrift
pipeline_tag: reinforcement-learning
tags: [ringrift, alphazero, board-game]
---

# RingRift champions

Policy and value nets for the board game RingRift, one for each board and number of players.

| game | file | strength | difficulties 9 and 10 use |
|---|---|---|---|
{rows}

A rating is a match against the net that comes with RingRift, from an opening book and with the same search on both
sides. Ranges are 95 % intervals. A gain is usually smaller against other opponents, and is not measured against people.

To serve the nets to the web game, run this in the folder. `{manifest}` has their digests and ratings.

    ringrift serve --follow .
"""


class PublishedChampion(BaseModel):
    """A game's entry in the manifest."""

    sha256: Annotated[str, Field(pattern="^[0-9a-f]{64}$")]
    rating: PlayerRating


class ChampionManifest(BaseModel):
    """The content of MANIFEST."""

    format: Literal["ringrift.published-champions/1"] = "ringrift.published-champions/1"
    rules: str = RULES_DIGEST
    champions: dict[Annotated[str, Field(pattern=f"^({GAME_PATTERN})$")], PublishedChampion]  # by game


def name_net_file(game: str, sha256: str) -> str:
    """Name a net's file. A server does not take it for a canonical file while the manifest is still missing."""
    return f"{game}-{sha256[:12]}.pth"


def read_manifest(folder: Path) -> ChampionManifest:
    """Read the manifest of a folder. Raises StorageError if it is unusable."""
    try:
        manifest = ChampionManifest.model_validate_json(read_bounded(folder / MANIFEST, MANIFEST_BYTES_MAX))
    except ValidationError:
        raise StorageError(f"{MANIFEST} is incomplete, damaged or from a newer release") from None
    if manifest.rules != RULES_DIGEST:
        raise StorageError("its champions play by another version of the game rules")
    return manifest


def write_published_folder(folder: Path, manifest: ChampionManifest, nets: Mapping[str, bytes]) -> None:
    """Write champions, whose `nets` are given by game, in place of those that the folder has.

    Raises StorageError if that fails, or if the folder is in use for something else.
    """
    make_folder(folder)
    with translate_write_errors(folder):
        # Hidden files are allowed, so that the folder can be a clone of a model hub's repository.
        old_names = {path.name for path in folder.iterdir() if not path.name.startswith(".")}
        if MANIFEST not in old_names and not all(map(NET_FILE.fullmatch, old_names)):
            raise StorageError(f"{folder} has other files, which might be private; choose a new or empty folder")

        # The manifest comes after its nets, and the old nets stay until it no longer names them.
        files = {name_net_file(game, entry.sha256): nets[game] for game, entry in manifest.champions.items()}
        for name, content in files.items():
            write_atomic(folder / name, content)
        fsync_folder(folder)
        write_atomic(folder / MANIFEST, manifest.model_dump_json(indent=1).encode() + b"\n")
        write_atomic(folder / MODEL_CARD, _format_model_card(manifest).encode())
        fsync_folder(folder)
        for name in filter(NET_FILE.fullmatch, old_names - files.keys()):
            (folder / name).unlink()


def describe_rating(rating: PlayerRating) -> str:
    """Describe a champion's strength, as a phrase that follows its name."""
    return "has not been rated yet" if rating.vs_bundled is None else rating.vs_bundled.summary


def name_top_player(rating: PlayerRating) -> str:
    """Say which net the top difficulties use, given the champion's rating."""
    return "this champion" if may_replace_bundled_net(rating) else "the bundled net"


def _format_model_card(manifest: ChampionManifest) -> str:
    rows = []
    for game, entry in manifest.champions.items():
        file = name_net_file(game, entry.sha256)
        rows.append(f"| {game} | `{file}` | {describe_rating(entry.rating)} | {name_top_player(entry.rating)} |")
    return CARD.format(rows="\n".join(rows), manifest=MANIFEST)
