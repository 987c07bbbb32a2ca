"""The records in which a node reports its nets, their ratings, gauntlets and ancestors. Clients import them too."""

from typing import Annotated, Literal

from pydantic import ConfigDict, Field

from managers.state.printable_line import Line
from managers.state.records import tasks
from managers.state.records.base import StateRecord
from ringrift_core.evaluation.ratings.estimates import BundledNetResult, EloBound, EloScale


class ChampionPeriodRow(StateRecord):
    """A time in which a net was champion, in unix seconds."""

    model_config = ConfigDict(validate_by_name=True, validate_by_alias=True, serialize_by_alias=True)

    since: Annotated[float, Field(alias="from")]
    until: float | None  # None: it is champion now


class ModelRow(StateRecord):
    """A net in a list."""

    game: str
    version: int | None  # `generation`, or `registry_version` on a node that was upgraded from 0.1 or 0.2
    sha256: str
    status: str  # its status as a candidate, or "registered" if it is in the registry but not in the state
    role: str | None  # champion, current, previous, candidate or blocked: the first that fits
    # The latest Elo with the search that gauntlets use. A champion that is no longer rated keeps its Elo at promotion.
    elo: float | None
    elo_margin: float | None  # half the width of the 95 % interval
    at: float  # when it was added, unix seconds
    size_bytes: int
    arch: str | None
    parent: str | None
    path: str | None  # relative to models/
    reason: str  # why it has its status, or why it is blocked
    reigns: tuple[ChampionPeriodRow, ...] = ()  # when it was champion, the latest last
    generation: int | None = None  # one more than its parent's, so it is the same on all nodes and for siblings
    registry_version: int | None = None  # its number in this node's ModelRegistry
    name: str = ""  # given by a user, and unique in the cluster
    note: str = ""
    vs_bundled: BundledNetResult | None = None
    elo_scale: EloScale = "old"  # the same for all nets of a game
    elo_bound: EloBound | None = None
    old_scale_elo: float | None = None  # set once the game is rated on the ladder

    @property
    def bundled_name(self) -> str | None:
        """The name of an untouched bundled net, such as expert-v3. Its version only counts its makers' runs."""
        result = self.vs_bundled
        return result.opponent if result is not None and result.is_bundled_net else None

    @property
    def filename(self) -> str:
        """The file name for a download. It contains no text that a user has entered."""
        return f"{self.game}-v{self.version or 0}-{self.sha256[:12]}.pth"


class EloRow(StateRecord):
    """A rated agent: a net, or a player by rule, with this many simulations."""

    sha256: str
    sims: int | None
    elo: float
    margin: float  # half the width of the 95 % interval
    games: int  # the games behind the rating; on the old scale, only those of the jobs that the state keeps
    version: int | None  # None unless the agent is a net
    role: str | None
    vs_bundled: BundledNetResult | None = None  # this field and the following ones mean the same as in ModelRow
    elo_scale: EloScale = "old"
    elo_bound: EloBound | None = None
    old_scale_elo: float | None = None


class GateMatchup(tasks.OpponentResult):
    """The games of a candidate against one opponent, and the share of first places that it had to exceed."""

    threshold: float | None  # None: the gauntlet was played with settings that are not a valid gate


class GateAblation(tasks.AblationResult):
    """A matchup that isolates a first net, and the share of first places that the net had to exceed."""

    label: Line  # the opponent, for people
    threshold: float | None


class GateReport(StateRecord):
    """The latest gauntlet of a net."""

    sha256: str
    game: str
    version: int | None  # the net's generation, one more than its parent's
    outcome: Literal["passed", "failed", "undecided"]
    reason: Line
    at: float  # when it ended, unix seconds
    rows: tuple[GateMatchup, ...]
    # Played after `rows`.
    ablations: tuple[GateAblation, ...] = ()


class NetAncestor(StateRecord):
    """A net and what it was trained on; None: not known to this node."""

    sha256: str
    version: int | None  # the net's generation, one more than its parent's
    game: str
    steps: int | None
    games: int | None  # `games`, `rows` and `shards` count the replay window of its training run
    rows: int | None
    shards: int | None
    seed: int | None
    rules: str | None  # digest of the rules that it was trained by
    at: float | None  # when it was trained
