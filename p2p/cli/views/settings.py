"""Formats settings, their changes and their history for `ringrift-p2p config`."""

from collections.abc import Iterator, Mapping, Set
from datetime import UTC, datetime

from managers.state.schema import FINALIZE_COMMAND
from p2p.api.schemas.cluster_settings import (
    ClusterConfig,
    ConfigChangeResult,
    ConfigHistory,
    ConfigResponse,
    SettingChange,
)
from p2p.cli.views.values import format_value
from ringrift_core.config.settings_catalog import all_settings, unknown_setting_error


def format_settings(found: ConfigResponse, path: str | None) -> list[str]:
    """Format the settings at or below a path, a line each; ConfigError if there are none."""
    lines = []
    for name, value in _flatten_settings(found.settings, "", found.provenance.keys()):
        if path is None or name == path or name.startswith(f"{path}."):
            known = all_settings().get(name)
            meaning = "unknown to this version" if known is None else known.meaning
            source = format_value(found.provenance.get(name, "default"))
            lines.append(f"{format_value(name)}: {format_value(value)} ({source}): {meaning}")
    if path is not None and not lines:
        raise unknown_setting_error(path)
    return lines


def format_settings_change(result: ConfigChangeResult) -> Iterator[str]:
    """The values that a request has changed, and the revision."""
    changes = [change for change in result.changes if change.before != change.after or result.changed]
    yield from map(_format_change, changes)
    if result.changed:
        yield f"saved as revision {result.revision}"
    else:
        yield f"{'dry run' if changes else 'no differences'}: the settings remain at revision {result.revision}"


def format_history(history: ConfigHistory) -> Iterator[str]:
    """Each revision with its changes."""
    if not history.revisions:
        yield f"no history yet: each node uses its own settings until you run `{FINALIZE_COMMAND}`"
    for entry in history.revisions:
        at = f"{datetime.fromtimestamp(entry.at, UTC):%Y-%m-%d %H:%M:%S} UTC"
        reason = f": {format_value(entry.reason)}" if entry.reason else ""
        yield f"revision {entry.revision}  {at}  {entry.source} by {format_value(entry.by)}{reason}"
        yield from (f"  {_format_change(change)}" for change in entry.changes)


def format_settings_diff(config: ClusterConfig) -> Iterator[str]:
    """The settings that are not at their default, or not at the value with which the node was started."""
    lines = []
    for setting in config.settings:
        local = config.local.get(setting.key, setting.value)
        others = [f"default {format_value(setting.default)}"] if setting.default != setting.value else []
        others += [f"this node was started with {format_value(local)}"] if local != setting.value else []
        if others:
            details = "; ".join((format_value(setting.source), *others))
            lines.append(f"{format_value(setting.key)}: {format_value(setting.value)} ({details})")
    yield from lines or ["all cluster-wide settings are at their defaults"]
    if not config.writable:
        yield f"these are the settings of this node only: {format_value(config.reason)}"


def _format_change(change: SettingChange) -> str:
    before = "" if change.before == change.after else f"{format_value(change.before)} -> "
    return f"{format_value(change.key)}: {before}{format_value(change.after)}{'' if change.is_set else ' (default)'}"


def _flatten_settings(tree: Mapping[str, object], prefix: str, named: Set[str]) -> Iterator[tuple[str, object]]:
    """Flatten nested sections into settings by path; `named` are paths of settings, whose values may be objects."""
    for name, value in tree.items():
        path = f"{prefix}{name}"
        if isinstance(value, dict) and path not in named:
            yield from _flatten_settings(value, f"{path}.", named)
        else:
            yield path, value
