"""The requests and results of manual promotions and rollbacks. Clients import them too."""

from enum import StrEnum
from pathlib import Path
from typing import Annotated, Literal

from pydantic import Field

from managers.state.records import tasks
from managers.state.records.base import Count, Digest, Elo, Game, SearchVersion, StateRecord, Stem, Text, optional_field
from ringrift_core.evaluation.ratings.estimates import BundledNetResult, EloBound
from ringrift_core.game.config_key import ConfigKey

PATH_CHARS_MAX = 4096  # the limit of Linux; paths are bounded because every status shows them
ModelPath = Annotated[str, Field(max_length=PATH_CHARS_MAX)]


class PromotionRequest(StateRecord):
    """A request to promote a net."""

    model_path: ModelPath
    board_type: str
    num_players: int
    gauntlet_games: Annotated[int, Field(ge=1, le=1_000_000)] | None = None
    force: bool = False
    reason: Text = ""  # for a forced promotion

    @staticmethod
    def from_key(key: ConfigKey, model_path: str | Path, **more: object) -> "PromotionRequest":
        """Return the request for a net of this configuration."""
        fields = {"model_path": str(model_path), "board_type": key.board_type, "num_players": key.players}
        return PromotionRequest.model_validate({**fields, **more})

    @property
    def config_key(self) -> ConfigKey:
        """The configuration that the net is for. Raises RulesError if it is unknown."""
        return ConfigKey(self.board_type, self.num_players)


class TicketStatus(StrEnum):
    """The stages of a promotion request."""

    WAITING = "waiting"
    WORKING = "working"
    DONE = "done"


class PromotionResult(StateRecord):
    """Whether a net became champion, why, and what was played."""

    game: Game
    promoted: bool
    passed: bool = False  # whether the net has passed its gauntlet
    dry_run: bool = False
    how: Literal["gate", "manual"] = "gate"
    sha256: Digest | None = None
    replaces: Digest | None = None  # the champion that it played against, or replaced
    canonical_path: str | None = None  # where it is installed
    failure_reason: Text | None = None  # why the net was not promoted, or why it cannot be installed
    remark: Text = ""
    win_rates: dict[str, tasks.Share] = Field(default_factory=dict)  # by opponent
    met: tuple[tasks.OpponentResult, ...] = ()  # the result against each opponent
    gauntlet: Stem | None = None  # the stored result
    elo: Elo | None = None
    elo_margin: Annotated[float, Field(ge=0, le=1e6)] | None = None  # half the width of the 95 % interval
    elo_bound: EloBound | None = optional_field(None)
    vs_bundled: BundledNetResult | None = optional_field(None)  # None: any `elo` is of the old scale
    # The further matchups of a candidate for the first champion.
    ablations: tuple[tasks.AblationResult, ...] = optional_field(())

    @property
    def succeeded(self) -> bool:
        """Whether the command exits with 0: the net was promoted without a failure, or has passed a dry run."""
        return (self.promoted and self.failure_reason is None) or (self.dry_run and self.passed)


class DryRunGauntletPlan(StateRecord):
    """The gauntlet that a net which is not in the state yet would get now; used for dry runs."""

    game: Game
    champion: Digest | None
    anchors: tuple[Digest, ...]
    candidate_number: Annotated[int, Field(ge=1)]
    form: tasks.GauntletOptions
    search: SearchVersion = optional_field(1)


class PromotionTicket(StateRecord):
    """A numbered promotion request with its progress and result."""

    number: Count
    request: PromotionRequest
    progress: TicketStatus = TicketStatus.WAITING
    result: PromotionResult | None = None
    error: Text = ""  # why no result exists


class RollbackResult(StateRecord):
    """The result of a request to roll back."""

    model_id: Game
    success: bool
    from_version: Count | None = None
    from_sha256: Digest | None = None
    to_version: Count | None = None
    to_sha256: Digest | None = None
    reason: Text = ""
    failure_reason: Text | None = None
    canonical_path: str | None = None  # where the net is installed again
