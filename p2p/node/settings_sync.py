"""SettingsSync: seeds the cluster's settings, and applies what has changed locally since this node's last start.

The node stores the explicit values with which it last started (docs/formats/versions.md). Before it proposes a
change, it also stores the revision that the change will get. After a crash, the history then shows whether the change
was made, so it is neither lost nor repeated over a later `config set`.
"""

import asyncio
import logging
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Literal

from pydantic import ValidationError

from managers.deciders.settings_changes import settings_patch_for_restart
from managers.local_node import LocalNode
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.runtime.every import periodic_service
from managers.runtime.service import Service
from managers.state.cluster_state import ClusterState
from managers.state.commands import ChangeSettings
from managers.state.records.base import Count, StateRecord
from managers.state.records.settings import ClusterSettings, SettingsChangeSource, SettingValues
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.settings_catalog import format_yaml_value
from ringrift_core.config.settings_patch import (
    SettingsPatch,
    Values,
    describe_differences,
    drop_profile_defaults,
    effective_values,
    find_differences,
    find_overridden_values,
    validate_patch,
)
from ringrift_core.errors import StorageError
from ringrift_core.storage import write_atomic

RETRY_S = 5.0
RETRY_MIN_S = 0.2  # the least time between two attempts, however often the state changes
TIMEOUT_S = 120.0  # the limit for one proposal and two writes to the disk

logger = logging.getLogger(__name__)


class PendingSettingsChange(StateRecord):
    """Explicit values that count as applied if this node turns out to have written `revision`."""

    revision: Count
    values: SettingValues


class LastStartSettings(StateRecord):
    """For each cluster-wide setting, the explicit value with which a node last started."""

    version: Literal[1] = 1
    cluster_id: str
    values: SettingValues
    pending: PendingSettingsChange | None = None

    def applied_values(self, settings: ClusterSettings, node: str) -> Values:
        """Return the values that the cluster has already seen. A change older than the history counts as seen."""
        if self.pending is None or self.pending.revision > settings.revision:
            return self.values
        revision = settings.find_revision(self.pending.revision)
        is_written = revision is None or (revision.origin.by == node and revision.origin.source.is_from_node)
        return self.pending.values if is_written else self.values


class SettingsSync:
    """Writes the local settings of one session of a node to the cluster, where they should take effect."""

    def __init__(
        self,
        local: LocalNode,
        explicit: Values,
        is_founder: Callable[[], bool],
        *,
        may_write: bool,
        profile: str,
    ) -> None:
        """Prepare to apply the `explicit` local values, which include those of the `profile`.

        `is_founder` returns whether the node has the cluster's only log, as in a new or restored cluster.
        """
        self._local = local
        self._is_founder = is_founder
        self._may_write = may_write
        self.explicit = explicit
        self._chosen = drop_profile_defaults(explicit, profile)
        self.ignored: Values | None = None  # chosen values that did not take effect; None: not decided yet
        self._omitted: Values = {}  # values of earlier starts that this one does not mention
        self._problem = ""  # why the latest attempt failed; it is retried
        self._rejection = ""  # why the changes of this start were dropped
        self._lock = asyncio.Lock()
        self._wake = asyncio.Event()
        local.consensus.on_applied(lambda *_: self._wake_if_due())
        local.consensus.on_snapshot(lambda *_: self._wake_if_due())

    @property
    def service(self) -> Service:
        """The service that calls `push_local_settings` whenever it has work."""
        return periodic_service(
            "SETTINGS_SYNC",
            RETRY_S,
            self.push_local_settings,
            timeout_s=TIMEOUT_S,
            wake=self._wake,
            min_interval_s=RETRY_MIN_S,
        )

    def conditions(self) -> Iterator[Condition]:
        """Yield a condition for each way in which this start has not had the effect that its owner may expect."""
        yield from self._failure_conditions()
        yield from self._omitted_setting_conditions()

    def start_notes(self) -> Iterator[str]:
        """Yield the conditions and conflicts that are known so far, for the terminal in which the node starts."""
        yield from (condition.summary for condition in self.conditions())
        in_force = effective_values((self._local.state.settings or ClusterSettings()).values)
        for key, value in (self.ignored or {}).items():
            difference = describe_differences({key: value}, in_force, "cluster")
            yield f"not applied: {difference}; change the cluster's value with `ringrift config set`"

    def _omitted_setting_conditions(self) -> Iterator[Condition]:
        settings = self._local.state.settings or ClusterSettings()
        kept_settings = [
            f"{key} = {format_yaml_value(value)}"
            for key, value in find_differences(self._omitted, effective_values({})).items()
            if (key, value) in settings.values.items() and settings.origins[key].source.is_from_node
        ]
        if kept_settings:
            yield Condition(
                type=ConditionType.SETTINGS_NOT_APPLIED,
                reason="Omitted",
                severity=Severity.INFO,
                message=f"settings of an earlier start still apply: {', '.join(kept_settings)}",
                remedy="to return one to its default, use `ringrift config unset KEY`",
                node=self._local.name,
                subject="omitted settings",
            )

    def _failure_conditions(self) -> Iterator[Condition]:
        """Yield a condition while a write is failing, or while dropped changes differ from the cluster's settings."""
        settings = self._local.state.settings or ClusterSettings()
        if self._problem:
            reason = "WriteFailed"
            remedy = "check this node's disk and its connection to the leader; it keeps retrying"
        elif self._rejection and find_overridden_values(self.explicit, effective_values(settings.values)):
            reason = "Rejected"
            remedy = "apply them with `ringrift config set`, or restart without them"
        else:
            return
        yield Condition(
            type=ConditionType.SETTINGS_NOT_APPLIED,
            reason=reason,
            message="its settings have not been applied to the cluster",
            detail=self._problem or self._rejection,
            remedy=remedy,
            node=self._local.name,
        )

    async def push_local_settings(self) -> None:
        """Seed or change the cluster's settings if that is due; what cannot be written is left for the next call."""
        async with self._lock:
            if not self._is_push_due():
                return
            try:
                if self._may_write and not await self._propose_local_changes():
                    return
            except StorageError as error:
                if str(error) != self._problem:
                    logger.warning("cannot apply the settings of this node to the cluster: %s; retrying", error)
                self._problem = str(error)
                return
            self._problem = ""
            if (settings := self._local.state.settings) is not None:
                self.ignored = find_overridden_values(self._chosen, effective_values(settings.values))

    def _wake_if_due(self) -> None:
        if self._is_push_due():
            self._wake.set()

    def _is_push_due(self) -> bool:
        """Whether this start's settings still have to be handled, and the state is recent enough for that."""
        local = self._local
        state = self._local.state
        member = state.members.get(local.name)
        if member is None or member.session < local.session:
            return False  # a state without this session may be an outdated copy
        if self.ignored is not None:
            return False
        return state.settings is not None or local.is_leader

    async def _propose_local_changes(self) -> bool:
        """Propose what the explicit values change, and record the start. Return False if another change came first."""
        local = self._local
        path = self._local.folder.started_settings
        try:
            stored = await asyncio.to_thread(load_last_start_settings, path)
            previous_values = self._previous_values(stored)
        except StorageError as error:
            logger.warning("%s; changed flags are not applied at this start: use `ringrift config set`", error)
            self._rejection = str(error)
            stored = None
            previous_values = self.explicit

        # Keep omitted values in the record, so that passing them again at a later start does not count as a change.
        self._omitted = {key: value for key, value in previous_values.items() if key not in self.explicit}
        this_start = LastStartSettings(cluster_id=local.state.cluster_id, values={**previous_values, **self.explicit})

        # Store the revision before proposing it, so that the history shows after a crash whether it was written.
        if (command := self._build_change_command(previous_values, self.explicit)) is not None:
            pending = PendingSettingsChange(revision=command.expected + 1, values=this_start.values)
            stored = this_start.model_copy(update={"values": dict(previous_values), "pending": pending})
            await asyncio.to_thread(write_atomic, path, stored.model_dump_json().encode())
            result = await local.proposer("SETTINGS_SYNC").propose_once(command)
            if not result.accepted:
                if (local.state.settings or ClusterSettings()).revision != command.expected:
                    return False
                logger.warning("the cluster has refused the settings of this node: %s", result.reason)
                self._rejection = result.reason

        if stored != this_start:
            await asyncio.to_thread(write_atomic, path, this_start.model_dump_json().encode())
        return True

    def _previous_values(self, stored: LastStartSettings | None) -> Values:
        local = self._local
        return find_previous_values(stored, local.state, local.name, self.explicit, is_founder=self._is_founder())

    def _build_change_command(self, previous: Values, current: Values) -> ChangeSettings | None:
        state = self._local.state
        name = self._local.name
        if state.settings is None:
            if not self._local.is_leader:
                return None
            return ChangeSettings(expected=0, values=dict(current), by=name, source=SettingsChangeSource.SEED)

        patch = settings_patch_for_restart(state, name, previous, current)
        if patch == SettingsPatch():
            return None
        try:
            validate_patch(state.settings.values, patch)
        except ConfigError as error:
            logger.warning("the changed settings of this node do not fit the cluster's and are ignored: %s", error)
            self._rejection = str(error)
            return None
        revision = state.settings.revision
        values = dict(patch.values)
        return ChangeSettings(expected=revision, values=values, by=name, source=SettingsChangeSource.RESTART)


def load_last_start_settings(path: Path) -> LastStartSettings | None:
    """Load the record of the last start, or None if there is none. Raise StorageError if it cannot be used."""
    try:
        return LastStartSettings.model_validate_json(path.read_bytes())
    except FileNotFoundError:
        return None
    except (OSError, ValidationError) as error:
        raise StorageError(f"{path} is damaged or unreadable") from error


def find_previous_values(
    stored: LastStartSettings | None, state: ClusterState, node: str, explicit: Values, *, is_founder: bool
) -> Values:
    """Return the values to compare the `explicit` ones of a start with.

    Without a record of an earlier start, all values of a founder count as new, and none of a joining node do.
    """
    if stored is not None and (stored.cluster_id == state.cluster_id or is_founder):
        return stored.applied_values(state.settings or ClusterSettings(), node)
    return {} if is_founder else explicit
