"""`champion_ratings.json`: the ratings of the champions in a folder (docs/guide/serve.md). Loads no kernels.

A net's own file cannot hold its rating, which is measured after the digest is fixed.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Literal

from pydantic import BaseModel, ValidationError

from ringrift_core.errors import StorageError
from ringrift_core.play.schemas import PlayerRating
from ringrift_core.storage import exists, read_bounded

RATINGS_FILE = "champion_ratings.json"
BYTES_MAX = 1 << 20


class StoredRatings(BaseModel):
    """The content of the file."""

    # Version 1 lacks `approved_by`.
    format: Literal["ringrift.champion-ratings/1", "ringrift.champion-ratings/2"] = "ringrift.champion-ratings/2"
    ratings: dict[str, PlayerRating]  # by digest


def encode_ratings(ratings: Mapping[str, PlayerRating]) -> bytes:
    """Serialise ratings, keyed by net digest, as the content of the file."""
    return StoredRatings(ratings=dict(ratings)).model_dump_json().encode()


def read_ratings(folder: Path) -> dict[str, PlayerRating]:
    """Read a folder's ratings by net digest, if it has the file. Raises StorageError if the file is unusable."""
    path = folder / RATINGS_FILE
    if not exists(path):
        return {}
    try:
        return StoredRatings.model_validate_json(read_bounded(path, BYTES_MAX)).ratings
    except ValidationError:
        raise StorageError(f"{path} is damaged or from a newer release") from None
