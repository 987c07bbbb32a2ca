"""FileRef: describes a file that a node holds, to this node and to others. Pure."""

from typing import Annotated, Literal

from pydantic import BaseModel, ConfigDict, Field

from managers.state.records.base import Digest, Game, Stem
from managers.state.records.tokens import GuestName
from ringrift_core.selfplay.shard_manifest import PARTS_MAX, STEM_DIGITS

SIZE_MAX = 1 << 30  # size of the largest file that can be fetched, in bytes
FileKind = Literal["net", "shard", "match", "gauntlet", "part", "run", "weights"]  # the last three are never listed
KINDS: tuple[FileKind, ...] = ("net", "shard", "match", "gauntlet")


class BasePeerMessage(BaseModel):
    """A message from another node; unknown fields are ignored."""

    model_config = ConfigDict(frozen=True, extra="ignore", allow_inf_nan=False)


class FileRef(BasePeerMessage):
    """A file that a node holds."""

    kind: FileKind
    game: Game
    sha256: Digest
    size_bytes: Annotated[int, Field(ge=1, le=SIZE_MAX)]
    chunks: Digest  # digest over the digests of the chunks in which the file is fetched
    at: Annotated[int, Field(ge=0, lt=10**12)]  # unix seconds: when a shard was made, when another file arrived
    own: bool  # made here, not fetched
    rows: Annotated[int, Field(ge=0, lt=1 << 53)] = 0  # shards only: the number of samples
    games: Annotated[int, Field(ge=0, lt=1 << 53)] = 0  # shards only
    manifest: Digest | None = None  # shards only: the digest of the manifest, which is a separate blob
    # Merged shards only: the shards that it replaces
    parts: Annotated[tuple[Stem, ...], Field(max_length=PARTS_MAX)] = ()
    guest: GuestName | None = None  # the guest that made the shard, as far as the holder of this copy knows

    @property
    def stem(self) -> str:
        """The name of a shard."""
        return self.sha256[:STEM_DIGITS]

    @property
    def newest_first_key(self) -> tuple[int, str]:
        """The sort key for newest first."""
        return -self.at, self.sha256
