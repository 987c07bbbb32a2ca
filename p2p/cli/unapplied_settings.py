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
LOCATING_KEYS = ("profile", "node.data_dir")  # these only lead to other values, and to the node


def fetch_node_settings(target: NodeTarget) -> dict[str, object]:
    """The settings in force on a node, as JSON values by dotted key; NodeUnreachable if it does not run."""
    return dict(flatten_sections(parse_response(ConfigResponse, call_node(target, "/config")).settings, ""))


def warn_unapplied(loaded: LoadedSettings, in_force: Mapping[str, object], applied: Container[str] = ()) -> None:
    """Print which settings of the file differ from those in force, apart from those that the command has `applied`."""
    values = dict(flatten_sections(loaded.settings.model_dump(mode="json"), ""))
    wanted = {key: values[key] for key in loaded.file_keys if key not in applied and key not in LOCATING_KEYS}
    for warning in _describe_unapplied(wanted, in_force):
        typer.echo(f"warning: {warning}", err=True)


def warn_if_node_runs(file: Path, target: NodeTarget, applied: Container[str] = ()) -> None:
    """`warn_unapplied` for a command that uses the file itself unless a node is running."""
    with suppress(RingriftError):  # if the command needs the node, its own request reports the error
        warn_unapplied(load_settings(file), fetch_node_settings(target), applied)


def _describe_unapplied(wanted: Mapping[str, object], in_force: Mapping[str, object]) -> Iterator[str]:
    different = [key for key, value in wanted.items() if value != in_force.get(key)]
    if keys := ", ".join(key for key in different if key in cluster_keys()):
        yield f"not applied to the running cluster: {keys}; use `ringrift-p2p config apply FILE`"
    if keys := ", ".join(key for key in different if key not in cluster_keys()):
        yield f"not applied to the running node: {keys}; stop the node, and start it with this file"
    if keys := ", ".join(key for key, value in wanted.items() if key not in different and MASKED in str(value)):
        yield f"secrets cannot be compared with those of the running node; restart it if you have edited {keys}"
