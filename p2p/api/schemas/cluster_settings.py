"""Request and response bodies of the routes for cluster-wide settings (admin/cluster_settings.py)."""

from typing import Annotated

from pydantic import Field, StrictBool, StrictInt

from managers.state.printable_line import Line
from managers.state.records.base import Count, Name, StateRecord, Time
from managers.state.records.settings import (
    KEYS_MAX,
    GameAction,
    SettingsChangeSource,
    SettingValue,
    SettingValues,
)


class SettingsWriteBase(StateRecord):
    """What all changes of settings accept."""

    revision: StrictInt | None = Field(default=None, description="refuse with 409 unless this revision is the latest")
    dry_run: StrictBool = Field(default=False, description="validate and show the changes, but make none")
    reason: Line = Field(default="", description="recorded in the history")


class ConfigChangeRequest(SettingsWriteBase):
    """The body of `POST /admin/config`."""

    set: dict[Name, SettingValue] = Field(
        default_factory=dict, max_length=KEYS_MAX, description="JSON values, or text as for --set, by dotted key"
    )
    unset: Annotated[tuple[Name, ...], Field(max_length=KEYS_MAX)] = ()
    prune: StrictBool = Field(default=False, description="unset everything that `set` does not name")


class UndoRevisionRequest(SettingsWriteBase):
    """The body of `POST /admin/config/undo`."""

    undo: StrictInt | None = Field(
        default=None, description="the revision to revert; default: the latest change that is not undone"
    )


class GameListChangeRequest(SettingsWriteBase):
    """The body of `POST /admin/config/games`."""

    action: GameAction
    game: Name


class SettingChange(StateRecord):
    """The effective value of a setting before and after a change."""

    key: str
    before: SettingValue
    after: SettingValue
    is_set: bool  # False: `after` is the default


class ConfigChangeResult(StateRecord):
    """What a request has changed or, in a dry run, would change."""

    changed: bool
    revision: Count
    dry_run: bool
    changes: tuple[SettingChange, ...]


class ConfigRevision(StateRecord):
    """One revision of the cluster's settings."""

    revision: Count
    at: Time
    by: str
    source: SettingsChangeSource
    reason: str
    changes: tuple[SettingChange, ...]


class ConfigHistory(StateRecord):
    """The latest revisions, newest first."""

    revisions: tuple[ConfigRevision, ...]


class ClusterSetting(StateRecord):
    """A cluster-wide setting with its effective value."""

    key: str
    value: SettingValue
    default: SettingValue
    is_set: bool
    source: str
    allowed: str
    meaning: str
    types: tuple[str, ...]
    choices: tuple[str, ...]


class ClusterConfig(StateRecord):
    """The cluster-wide settings, and what this node has set locally."""

    revision: Count  # 0: the cluster has stored none yet, so these are the settings of this node
    writable: bool
    reason: str  # why the settings are not writable
    settings: tuple[ClusterSetting, ...]
    local: SettingValues  # the explicit values with which this node started
    ignored: tuple[str, ...] | None  # keys of `local` that did not take effect; None: not decided yet


class ConfigResponse(StateRecord):
    """The settings, and where each of them was set."""

    settings: dict[str, object]
    provenance: dict[str, str]
