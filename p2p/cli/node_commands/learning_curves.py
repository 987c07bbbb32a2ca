"""`ringrift curves`: shows and exports the learning curves that a cluster keeps."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p.cli.console import make_console
from p2p.cli.target_node import (
    FolderOption,
    RawJsonOption,
    UrlOption,
    call_or_read_node,
    parse_response,
    resolve_node_target,
)

if TYPE_CHECKING:
    from managers.report.learning.training_curves import LearningCurves

EXPORT_DIGITS = 8  # length of the number that a repeated export adds to its file name
# This many old exports are emptied instead of deleted, because TensorBoard stops reading at a deleted file when it runs
# without its data server.
EMPTIED_FILES = 10


def curves(
    game: Annotated[str | None, typer.Option(help="Config key (default: the cluster's first game).")] = None,
    csv: Annotated[Path | None, typer.Option(metavar="FILE", help="Write CSV (- for standard output).")] = None,
    tensorboard: Annotated[
        Path | None, typer.Option(metavar="FOLDER", help="Write events for `tensorboard --logdir FOLDER`.")
    ] = None,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Show or export the losses, Elo, cost and hyperparameters of all training runs; `curve` draws the Elo."""
    from managers.report.learning.curve_export import encode_csv
    from managers.report.learning.live_curves import LiveCurves
    from managers.report.learning.training_curves import LearningCurves
    from ringrift_core.game.config_key import ConfigKey

    if as_json and csv == Path("-"):
        raise typer.BadParameter("--json and --csv - both use standard output; choose one")
    node = resolve_node_target(url, data_dir)
    game = game or parse_response(LiveCurves, call_or_read_node(node, "/curves")).game
    game = str(ConfigKey.parse_typed(game))
    content = call_or_read_node(node, f"/curves/{game}")
    history = parse_response(LearningCurves, content)

    if not history.runs:
        typer.echo(f"no training run of {game} has finished yet", err=True)
    if csv == Path("-"):
        typer.echo(encode_csv(history), nl=False)
    elif csv is not None:
        _write_export_file(csv, encode_csv(history))
    if tensorboard is not None:
        export_tensorboard(tensorboard, game, history)
    if as_json:
        typer.echo(content)
    elif history.runs and csv is None and tensorboard is None:
        _print_runs_table(history)


def export_tensorboard(logdir: Path, game: str, history: "LearningCurves") -> None:
    """Write a game's TensorBoard events to a new file, and clear the earlier exports.

    A running TensorBoard never rereads a file, but it does move on to a file whose name sorts later.
    """
    from managers.report.learning.curve_export import encode_tensorboard, tensorboard_filename
    from ringrift_core.errors import StorageError

    first_file = logdir / game / tensorboard_filename(game)
    numbered_files = sorted(first_file.parent.glob(f"{first_file.name}.{'[0-9]' * EXPORT_DIGITS}"))
    old_files = [*first_file.parent.glob(first_file.name), *numbered_files]
    number = int(numbered_files[-1].suffix[1:]) + 1 if numbered_files else 1
    path = first_file.with_name(f"{first_file.name}.{number:0{EXPORT_DIGITS}}") if old_files else first_file
    _write_export_file(path, encode_tensorboard(history))

    try:
        for old_file in old_files[-EMPTIED_FILES:]:
            old_file.write_bytes(b"")
        for old_file in old_files[:-EMPTIED_FILES]:
            old_file.unlink()
    except OSError as error:
        raise StorageError(f"cannot be replaced: {error.strerror}", path=error.filename) from error


def _write_export_file(path: Path, content: bytes) -> None:
    from ringrift_core.storage import translate_write_errors

    with translate_write_errors(path):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)  # not written atomically, because the path may be a pipe
    typer.echo(f"wrote {path}", err=True)


def _print_runs_table(history: "LearningCurves") -> None:
    from p2p.cli.views.responsive_table import TerminalTable
    from p2p.cli.views.status import format_bundled_result
    from ringrift_core.evaluation.ratings.estimates import format_elo

    losses = ("policy (validation)", "value (validation)")
    table = TerminalTable("run", "net", "size", "samples", "core-hours", "dollars", *losses, "vs bundled", "Elo")
    for run in history.runs:
        values_and_digits = [(run.core_hours, 2), (run.dollars, 2)]
        values_and_digits += [(run.validation.get(loss), 3) for loss in ("policy", "value")]
        cells = (None if value is None else f"{value:.{digits}f}" for value, digits in values_and_digits)
        result = format_bundled_result(run.vs_bundled)
        elo = None if run.elo is None else format_elo(run.elo, None, run.elo_bound, run.elo_scale)
        table.add_row(run.number, f"v{run.version}", run.arch, f"{run.samples:,}", *cells, result, elo)
    make_console().print(table)
