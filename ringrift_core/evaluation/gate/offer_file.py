"""Reads and writes the offer file of a gauntlet: which chunks other nodes play, and the paths of finished ones.

The *offer* is the list of these delegated chunks. A *part* is a job that plays one; the file lists them as `parts`.
A node's control process writes it, so this module must not load numba or torch. distributed_matchup.py checks parts.
"""

from pathlib import Path
from typing import Annotated, Literal

from pydantic import Field, ValidationError

from ringrift_core.errors import StorageError
from ringrift_core.records.result_files import FrozenRecordBase
from ringrift_core.storage import read_bounded, write_atomic

OFFER_BYTES_MAX = 1 << 20
PARTS_MAX = 1024  # limit per gauntlet: enough for 2,000 games against each of 20 opponents, in chunks of 64

Number = Annotated[int, Field(ge=0, lt=1 << 31)]


class DelegatedChunk(FrozenRecordBase):
    """A chunk that another node is playing or has played."""

    row: Number  # number of the matchup
    first: Number  # number of the first block
    last: Number  # number of the block after the last
    file: str | None = None  # path of the stored match; None: still being played


class DelegatedChunkList(FrozenRecordBase):
    """The chunks of one gauntlet that other nodes play or have played."""

    form: Literal["ringrift.parts/1"] = "ringrift.parts/1"
    parts: Annotated[tuple[DelegatedChunk, ...], Field(max_length=PARTS_MAX)] = ()


def write_delegated_chunks(path: Path, offer: DelegatedChunkList) -> None:
    """Write an offer. Raises StorageError if the disk fails."""
    write_atomic(path, offer.model_dump_json().encode())


def read_delegated_chunks(path: Path) -> DelegatedChunkList:
    """Read an offer, an empty one if the file is missing. Raises StorageError if it is damaged."""
    if not path.exists():
        return DelegatedChunkList()
    try:
        return DelegatedChunkList.model_validate_json(read_bounded(path, OFFER_BYTES_MAX))
    except ValidationError as error:
        raise StorageError(f"damaged offer: {error.errors()[0]['msg']}", path=path) from None
