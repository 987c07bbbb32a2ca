"""A node's requests to the process that reads shards (reader.py), and the responses."""

from pathlib import Path

from pydantic import BaseModel, ConfigDict

from ringrift_core.audit.cheat_detection import AuditCounts
from ringrift_core.selfplay.shard_manifest import GAMES_MAX


class ShardCheckRequest(BaseModel):
    """What to do with a shard: replay its games, and look for those of `parts`, other shards, in it.

    With a `player` (heuristic, random or the file of a net) a `share` of the games is searched again, `games_max` at
    most; more in proportion if a change of net leaves fewer samples of each to compare.
    On a CPU no further search starts after `limit_s`.
    """

    model_config = ConfigDict(frozen=True)

    shard: Path
    replay: bool = False
    player: str = ""
    share: float = 0.0
    games_max: int = GAMES_MAX
    limit_s: float = 3600.0
    parts: tuple[Path, ...] = ()


class ShardCheckResponse(BaseModel):
    """What was found; the counts are those of replayed games."""

    model_config = ConfigDict(frozen=True)

    problem: str = ""  # why the shard cannot be used
    is_false: bool = False  # its games were not played as it says, whoever reads it
    is_unreadable: bool = False  # the problem is this node's disk, not the shard
    games: int = 0
    rows: int = 0
    evaluations: int = 0  # as the manifest says, within reason
    compared: AuditCounts = AuditCounts()  # with the games that were searched again
    auditable: int = 0  # samples of the whole shard whose targets and values can be compared
    searched_s: float = 0.0  # how long that took
    found: tuple[str, ...] = ()  # names of the parts whose games are all in it
