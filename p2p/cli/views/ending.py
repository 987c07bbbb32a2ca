"""Prints how a run has ended: the summary of its folder, as `status --summary` shows it from then on."""

import shlex
from contextlib import suppress

import typer

from managers.files.data_folders import is_data_dir
from managers.machine.node_folder import NodeFolder
from managers.report.summary.builder import build_summary
from managers.report.summary.inputs import SummaryInputs
from managers.report.summary.records import ClusterSummary
from p2p.cli.console import make_console
from p2p.cli.stored_node import read_stored_node
from p2p.cli.views.summary import render_summary
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RingriftError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import NET_SIMS
from ringrift_core.registry.model_files import ModelFiles


def print_ending(settings: Settings) -> None:
    """Print the summary of a node that has just stopped."""
    if not is_data_dir(settings.node.data_dir):  # it has failed to start
        return
    with suppress(OSError):  # the terminal may be closed
        try:
            stored = read_stored_node(settings)
        except RingriftError as error:
            typer.echo(f"warning: no summary: {error}", err=True)
            return
        make_console().print("", render_summary(_suggest_playing(stored, build_summary(stored))), crop=False)


def _suggest_playing(stored: SummaryInputs, summary: ClusterSummary) -> ClusterSummary:
    """Add the command that plays a new champion, unless there is a gain to put into the web game."""
    game = next((game.game for game in summary.games if game.new_champions), None)
    if game is None or summary.strength.command:
        return summary
    models = NodeFolder(stored.settings.node.data_dir.absolute()).models
    agents = shlex.quote(f"human,{ModelFiles(models).canonical_path(ConfigKey.parse(game))}:{NET_SIMS}")
    command = {"command": f"ringrift play --game {game} --agents {agents}", "command_intro": "To play against it, run:"}
    return summary.model_copy(update={"strength": summary.strength.model_copy(update=command)})
