"""LiveSettings: the settings in force on a node, which are its own combined with those in the replicated state.

They are derived from the state when they are read, so there is no notification to miss. A long-lived object keeps the
LiveSettings, never a `Settings` or a cluster-wide value; `derive_cached` rebuilds objects that do keep them.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import cast

from managers.runtime.condition import Condition, ConditionType
from managers.state.cluster_state import ClusterState
from managers.state.ports import StateSource
from ringrift_core.config import setting_scopes
from ringrift_core.config.schema import Settings


@dataclass(frozen=True, slots=True)
class _ResolvedSettings:
    """The settings that result from one set of cluster values. It is replaced as a whole, so threads need no lock."""

    values: Mapping[str, object] | None
    current: Settings
    for_own_jobs: Settings
    unusable: Mapping[str, str] = field(default_factory=dict)  # reasons by key
    derived: dict[object, object] = field(default_factory=dict)  # the cache of `derive_cached`, by factory


class LiveSettings:
    """The effective settings of one node.

    The local settings apply if there is no `source`, or while its state has no settings.
    """

    def __init__(self, local: Settings, source: StateSource | None = None, *, prefer_local: bool = False) -> None:
        """Combine the local settings with those in the state of `source`.

        With `prefer_local`, explicit local values override the cluster's. It is set for a temporary node that carries
        out a single command.
        """
        self.local = local
        self._source = source
        self._prefer_local = prefer_local
        self._snapshot = _ResolvedSettings(None, local, local)

    @property
    def current(self) -> Settings:
        """The effective settings now."""
        return self._refresh().current

    @property
    def for_own_jobs(self) -> Settings:
        """The effective settings with this node's MACHINE_OVERRIDES; not for decisions about other nodes."""
        return self._refresh().for_own_jobs

    @property
    def state(self) -> ClusterState | None:
        """The state behind these settings, for values such as `auto` that depend on the members."""
        return None if self._source is None else self._source.state

    @property
    def conditions(self) -> tuple[Condition, ...]:
        """A condition if the state has values that this release cannot use."""
        if not (unusable := self._refresh().unusable):
            return ()
        node = self.local.node.node_id
        key, reason = min(unusable.items())
        text = f"the release of {node} cannot use these cluster settings, so it ignores them: {', '.join(unusable)}"
        remedy = f"upgrade {node}, or run `ringrift config unset {key}`. Defaults apply until then ({reason})"
        return (Condition(type=ConditionType.SETTINGS_UNUSABLE, message=text, remedy=remedy, node=node),)

    def derive_cached[T](self, factory: Callable[[Settings], T]) -> T:
        """Return `factory(current)`, cached until the settings change. Pass a class or a method, not a new lambda."""
        snapshot = self._refresh()
        if factory not in snapshot.derived:
            snapshot.derived[factory] = factory(snapshot.current)
        return cast("T", snapshot.derived[factory])

    def _refresh(self) -> _ResolvedSettings:
        values = None if self._source is None else _get_cluster_values(self._source.state)
        snapshot = self._snapshot
        if values is not snapshot.values:
            snapshot = _merge_settings(self.local, values, prefer_local=self._prefer_local)
            self._snapshot = snapshot
        return snapshot


def resolve_settings(local: Settings, state: ClusterState, *, prefer_local: bool = False) -> Settings:
    """Return the effective settings for a state that was read from a stopped node's folder."""
    return _merge_settings(local, _get_cluster_values(state), prefer_local=prefer_local).current


def _get_cluster_values(state: ClusterState) -> Mapping[str, object] | None:
    return None if state.settings is None else state.settings.values


def _merge_settings(local: Settings, values: Mapping[str, object] | None, *, prefer_local: bool) -> _ResolvedSettings:
    if values is None:
        return _ResolvedSettings(None, local, local)
    explicit = setting_scopes.explicit_cluster_values(local)
    usable, unusable = setting_scopes.split_valid_values({**values, **explicit} if prefer_local else values)
    overrides = {key: explicit[key] for key in setting_scopes.MACHINE_OVERRIDES if key in explicit}
    current = setting_scopes.apply_cluster_values(local, usable)
    for_own_jobs = setting_scopes.apply_cluster_values(local, {**usable, **overrides})
    return _ResolvedSettings(values, current, for_own_jobs, unusable)
