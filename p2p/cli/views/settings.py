"""Formats settings, their changes and their history for `ringrift config`."""

from collections.abc import Iterator, Mapping, Set
from datetime import UTC, datetime

from p2p.api.schemas.cluster_settings import (
    ClusterConfig,
    ConfigChangeResult,
    ConfigHistory,
    ConfigResponse,
    SettingChange,
)
from p2p.cli.views.values import format_value
from ringrift_core.config.settings_catalog import all_settings, unknown_setting_error


def format_settings(response: ConfigResponse, path: str | None) -> list[str]:
    """Format the settings at or below a path, a line each. Raises ConfigError if there are none."""
    lines = []
    for name, value in _flatten_settings(response.settings, "", response.provenance.keys()):
        if path is None or name == path or name.startswith(f"{path}."):
            setting = all_settings().get(name)
            meaning = "unknown to this version" if setting is None else setting.meaning
            source = format_value(response.provenance.get(name, "default"))
            lines.append(f"{format_value(name)}: {format_value(value)} ({source}): {meaning}")
    if path is not None and not lines:
        raise unknown_setting_error(path)
    return lines


def format_settings_change(result: ConfigChangeResult) -> Iterator[str]:
    """Yield the values that a request has changed, and the revision."""
    changes = [change for change in result.changes if change.before != change.after or result.changed]
    yield from map(_format_change, changes)
    if result.changed:
        yield f"saved as revision {result.revision}"
    else:
        yield f"{'dry run' if changes else 'no differences'}: the settings remain at revision {result.revision}"


def format_history(history: ConfigHistory) -> Iterator[str]:
    """Yield a line for each revision, followed by its changes."""
    if not history.revisions:
        yield "no history yet: the leader has not stored the cluster's settings"
    for entry in history.revisions:
        time = f"{datetime.fromtimestamp(entry.at, UTC):%Y-%m-%d %H:%M:%S} UTC"
        reason = f": {format_value(entry.reason)}" if entry.reason else ""
        yield f"revision {entry.revision}  {time}  {entry.source} by {format_value(entry.by)}{reason}"
        yield from (f"  {_format_change(change)}" for change in entry.changes)


def format_settings_diff(config: ClusterConfig) -> Iterator[str]:
    """Yield the settings that are not at their default, or not at the value with which the node was started."""
    lines = []
    for setting in config.settings:
        local_value = config.local.get(setting.key, setting.value)
        differences = [f"default {format_value(setting.default)}"] if setting.default != setting.value else []
        if local_value != setting.value:
            differences.append(f"this node was started with {format_value(local_value)}")
        if differences:
            details = "; ".join((format_value(setting.source), *differences))
            lines.append(f"{format_value(setting.key)}: {format_value(setting.value)} ({details})")
    yield from lines or ["all cluster-wide settings are at their defaults"]
    if not config.writable:
        yield f"these are the settings of this node only: {format_value(config.reason)}"


def _format_change(change: SettingChange) -> str:
    before = "" if change.before == change.after else f"{format_value(change.before)} -> "
    return f"{format_value(change.key)}: {before}{format_value(change.after)}{'' if change.is_set else ' (default)'}"


def _flatten_settings(tree: Mapping[str, object], prefix: str, setting_paths: Set[str]) -> Iterator[tuple[str, object]]:
    """Flatten nested sections into pairs of path and value. Objects at `setting_paths` are values, not sections."""
    for name, value in tree.items():
        path = f"{prefix}{name}"
        if isinstance(value, dict) and path not in setting_paths:
            yield from _flatten_settings(value, f"{path}.", setting_paths)
        else:
            yield path, value
