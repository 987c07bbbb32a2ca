"""Names the settings of a file that have no effect, because the command's work is done by a node that already runs."""

from collections.abc import Container, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

import typer
from pydantic import SecretStr

from p2p.api.schemas.cluster_settings import ConfigResponse
from p2p.cli.target_node import NodeTarget, call_node, parse_response
from ringrift_core.config.loading import LoadedSettings, load_settings
from ringrift_core.config.setting_scopes import cluster_keys, flatten_sections
from ringrift_core.errors import RingriftError

MASKED = str(SecretStr("any secret"))
LOCATING_KEYS = ("profile", "node.data_dir")  # not compared, because they only select the defaults and the node


def fetch_node_settings(target: NodeTarget) -> dict[str, object]:
    """Return the settings in force on a node, as JSON values by dotted key.

    Raises NodeUnreachable if it does not run.
    """
    return dict(flatten_sections(parse_response(ConfigResponse, call_node(target, "/config")).settings, ""))


def warn_unapplied(loaded: LoadedSettings, in_force: Mapping[str, object], applied: Container[str] = ()) -> None:
    """Print which settings of the file differ from those in force, apart from those that the command has `applied`."""
    values = dict(flatten_sections(loaded.settings.model_dump(mode="json"), ""))
    file_values = {key: values[key] for key in loaded.file_keys if key not in applied and key not in LOCATING_KEYS}
    for warning in _describe_unapplied(file_values, in_force):
        typer.echo(f"warning: {warning}", err=True)


def warn_if_node_runs(file: Path, target: NodeTarget, applied: Container[str] = ()) -> None:
    """Warn about the settings of a file that a running node does not use. Does nothing if no node is running."""
    with suppress(RingriftError):  # if the command needs the node, its own request reports the error
        warn_unapplied(load_settings(file), fetch_node_settings(target), applied)


def _describe_unapplied(file_values: Mapping[str, object], node_values: Mapping[str, object]) -> Iterator[str]:
    differing_keys = [key for key, value in file_values.items() if value != node_values.get(key)]
    if keys := ", ".join(key for key in differing_keys if key in cluster_keys()):
        yield f"not applied to the running cluster: {keys}; use `ringrift config apply FILE`"
    if keys := ", ".join(key for key in differing_keys if key not in cluster_keys()):
        yield f"not applied to the running node: {keys}; stop the node, and start it with this file"
    if keys := ", ".join(
        key for key, value in file_values.items() if key not in differing_keys and MASKED in str(value)
    ):
        yield f"secrets cannot be compared with those of the running node; restart it if you have edited {keys}"
