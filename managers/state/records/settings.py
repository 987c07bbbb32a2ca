"""The cluster-wide settings in the replicated state, and their history.

Values are plain JSON here. Which settings and values exist differs between releases, and all replicas must compute the
same state, so a change is validated before it is proposed (ringrift_core/config/settings_patch.py).
"""

from collections.abc import Collection, Mapping
from enum import StrEnum
from typing import Annotated, Literal

from pydantic import Field, StrictBool, StrictFloat, StrictInt, StrictStr

from managers.state.records.base import Count, Name, StateRecord, Text, Time
from managers.state.refusals import CommandRefused, RefusalCode
from ringrift_core.config.settings_catalog import format_yaml_value

KEYS_MAX = 512
VALUES_BYTES_MAX = 16 << 10  # limit for all values as JSON; about three times what setting everything takes
HISTORY_MAX = 50  # revisions

SettingKey = Annotated[str, Field(pattern=r"^[a-z][a-z0-9_.]{0,99}$")]
Scalar = StrictBool | StrictInt | StrictFloat | StrictStr
SettingValue = Scalar | tuple[Scalar, ...] | None
SettingValues = Annotated[dict[SettingKey, SettingValue], Field(max_length=KEYS_MAX)]


class SettingsChangeSource(StrEnum):
    """How a revision came about."""

    SEED = "seed"  # the settings of the founder, or of the leader at finalization
    RESTART = "restart"  # a node restarted with a changed flag, variable or file
    SET = "set"
    UNDO = "undo"

    @property
    def is_from_node(self) -> bool:
        """Whether the values come from the local settings of a node, not from an admin request."""
        return self in {SettingsChangeSource.SEED, SettingsChangeSource.RESTART}


class RevisionProvenance(StateRecord):
    """Who wrote a revision, and how."""

    revision: Count
    by: Name
    source: SettingsChangeSource


class SettingsRevision(StateRecord):
    """One change. A key that only one of `before` and `after` has was unset on the other side."""

    origin: RevisionProvenance
    at: Time
    reason: Text
    before: SettingValues
    after: SettingValues

    @property
    def changes(self) -> tuple[str, ...]:
        """A readable line for each changed setting."""
        assigned = (f"{key} = {format_yaml_value(value)}" for key, value in self.after.items())
        return (*assigned, *(f"{key} unset" for key in self.before if key not in self.after))

    @property
    def summary(self) -> str:
        """The changes in one line."""
        return ", ".join(self.changes) or "none"

    def reverts(self, other: "SettingsRevision") -> bool:
        """Whether this revision makes exactly the opposite changes."""
        added = self.after.items() - self.before.items()
        removed = self.before.items() - self.after.items()
        return (
            added == other.before.items() - other.after.items()
            and removed == other.after.items() - other.before.items()
        )


class ClusterSettings(StateRecord):
    """The explicit values by dotted key; every other cluster-wide setting has its built-in default."""

    revision: Count = 0
    values: dict[SettingKey, SettingValue] = Field(default_factory=dict)
    origins: dict[SettingKey, RevisionProvenance] = Field(default_factory=dict)  # these outlast the history
    history: tuple[SettingsRevision, ...] = ()  # oldest first

    def find_revision(self, number: int) -> SettingsRevision | None:
        """A revision, if the history has it."""
        return next((revision for revision in self.history if revision.origin.revision == number), None)

    def select_values(self, keys: Collection[str]) -> dict[str, SettingValue]:
        """The explicit values of these keys."""
        return {key: value for key, value in self.values.items() if key in keys}


def add_revision(
    settings: ClusterSettings,
    origin: RevisionProvenance,
    values: Mapping[str, SettingValue],
    unset: Collection[str],
    *,
    at: float,
    reason: str,
) -> ClusterSettings:
    """Set and unset values in one step; CommandRefused unless `origin` names the next revision."""
    if origin.revision != settings.revision + 1:
        raise CommandRefused(RefusalCode.STALE_SETTINGS, current=settings.revision, given=origin.revision - 1)
    before = settings.select_values({*values, *unset})
    revision = SettingsRevision(origin=origin, at=at, reason=reason, before=before, after=dict(values))
    merged = {**settings.select_values(settings.values.keys() - set(unset)), **values}
    new_settings = ClusterSettings(
        revision=origin.revision,
        values=merged,
        origins={key: origin if key in values else settings.origins[key] for key in merged},
        history=(*settings.history, revision)[-HISTORY_MAX:],
    )
    if len(merged) > KEYS_MAX or len(new_settings.model_dump_json(include={"values"}).encode()) > VALUES_BYTES_MAX:
        raise CommandRefused(RefusalCode.SETTINGS_TOO_LARGE, keys=KEYS_MAX, bytes=VALUES_BYTES_MAX)
    return new_settings


GameAction = Literal["add", "pause", "resume", "remove"]
