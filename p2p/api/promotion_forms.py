"""Request bodies of promotions and rollbacks."""

import re
from typing import Annotated, Self

from pydantic import Field, model_validator

from managers.promotion.tickets import ModelPath, PromotionRequest
from managers.state.records.base import StateRecord, Text
from p2p.net.errors import RequestError
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.config_key import ConfigKey

DIGITS_MIN = 8  # of a digest; shorter numbers are versions
DEFAULT_REASON = "asked for over HTTP"


class PromoteRequest(PromotionRequest):
    """The body of `POST /admin/promote`; a dry run needs no model."""

    model_path: ModelPath = ""
    dry_run: bool = False

    @model_validator(mode="after")
    def _require_model_path(self) -> Self:
        if not self.dry_run and not self.model_path:
            raise ValueError("model_path is missing")
        return self


class RollbackRequest(StateRecord):
    """The body of `POST /admin/rollback`."""

    model_id: str | None = None
    board_type: str | None = None
    num_players: int | None = None
    to_version: int | None = Field(default=None, ge=0)
    to_sha256: Annotated[str, Field(pattern="^[0-9a-f]{8,64}$")] | None = None  # the first digits of its digest
    reason: Text = DEFAULT_REASON

    @staticmethod
    def from_target(key: ConfigKey, to: str | None, reason: str) -> "RollbackRequest":
        """The order to return to a version number or to the first digits of a digest; RulesError if `to` is neither."""
        if to is None:
            return RollbackRequest(model_id=str(key), reason=reason)
        if to.isdecimal() and len(to) < DIGITS_MIN:
            return RollbackRequest(model_id=str(key), to_version=int(to), reason=reason)
        if not re.fullmatch(f"[0-9a-f]{{{DIGITS_MIN},64}}", to):
            raise InvalidArgumentError(
                f"{to[:80]!r} is neither a version number nor the first {DIGITS_MIN} digits of a digest"
            )
        return RollbackRequest(model_id=str(key), to_sha256=to, reason=reason)

    @property
    def game(self) -> str:
        """The configuration; RequestError unless either `model_id` or both other fields are given."""
        named = self.board_type is not None and self.num_players is not None
        if (self.model_id is None) != named:
            raise RequestError("specify either model_id, or board_type and num_players")
        return self.model_id if self.model_id is not None else f"{self.board_type}_{self.num_players}p"
