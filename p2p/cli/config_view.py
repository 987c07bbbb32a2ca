"""Formats settings, their changes and their history for `ringrift-p2p config`."""

from collections.abc import Iterator, Mapping, Set
from datetime import UTC, datetime

from config.catalog import all_settings, unknown_setting_error
from managers.state.schema import FINALIZE_COMMAND
from p2p.api.answers import ConfigResponse
from p2p.api.settings_records import ClusterConfig, ConfigChangeResult, ConfigHistory, SettingChange
from p2p.cli.node_view import value_text


def setting_lines(found: ConfigResponse, path: str | None) -> list[str]:
    """Format the settings at or below a path, a line each; ConfigError if there are none."""
    lines = []
    for name, value in _leaves(found.settings, "", found.provenance.keys()):
        if path is None or name == path or name.startswith(f"{path}."):
            known = all_settings().get(name)
            meaning = "unknown to this version" if known is None else known.meaning
            source = value_text(found.provenance.get(name, "default"))
            lines.append(f"{value_text(name)}: {value_text(value)} ({source}): {meaning}")
    if path is not None and not lines:
        raise unknown_setting_error(path)
    return lines


def result_lines(result: ConfigChangeResult) -> Iterator[str]:
    """The values that a request has changed, and the revision."""
    changes = [change for change in result.changes if change.before != change.after or result.changed]
    yield from map(_change_line, changes)
    if result.changed:
        yield f"saved as revision {result.revision}"
    else:
        yield f"{'dry run' if changes else 'no differences'}: the settings remain at revision {result.revision}"


def history_lines(history: ConfigHistory) -> Iterator[str]:
    """Each revision with its changes."""
    if not history.revisions:
        yield f"no history yet: each node uses its own settings until you run `{FINALIZE_COMMAND}`"
    for entry in history.revisions:
        at = f"{datetime.fromtimestamp(entry.at, UTC):%Y-%m-%d %H:%M:%S} UTC"
        reason = f": {value_text(entry.reason)}" if entry.reason else ""
        yield f"revision {entry.revision}  {at}  {entry.source} by {value_text(entry.by)}{reason}"
        yield from (f"  {_change_line(change)}" for change in entry.changes)


def diff_lines(config: ClusterConfig) -> Iterator[str]:
    """The settings that are not at their default, or not at the value with which the node was started."""
    lines = []
    for setting in config.settings:
        local = config.local.get(setting.key, setting.value)
        others = [f"default {value_text(setting.default)}"] if setting.default != setting.value else []
        others += [f"this node was started with {value_text(local)}"] if local != setting.value else []
        if others:
            details = "; ".join((value_text(setting.source), *others))
            lines.append(f"{value_text(setting.key)}: {value_text(setting.value)} ({details})")
    yield from lines or ["all cluster-wide settings are at their defaults"]
    if not config.writable:
        yield f"these are the settings of this node only: {value_text(config.reason)}"


def _change_line(change: SettingChange) -> str:
    before = "" if change.before == change.after else f"{value_text(change.before)} -> "
    return f"{value_text(change.key)}: {before}{value_text(change.after)}{'' if change.is_set else ' (default)'}"


def _leaves(tree: Mapping[str, object], prefix: str, named: Set[str]) -> Iterator[tuple[str, object]]:
    """Flatten nested sections into settings by path; `named` are paths of settings, whose values may be objects."""
    for name, value in tree.items():
        path = f"{prefix}{name}"
        if isinstance(value, dict) and path not in named:
            yield from _leaves(value, f"{path}.", named)
        else:
            yield path, value
