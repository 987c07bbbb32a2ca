"""Options that several commands share, and the code that parses and applies them."""

import gc
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from time import monotonic, sleep
from typing import Annotated

import typer

from ringrift_core.durations import parse_duration_s
from ringrift_core.errors import InvalidArgumentError, RingriftError

EveryOption = Annotated[
    float | None, typer.Option(min=1, help="Repeat every N seconds until stopped, even after errors.")
]


def complete_game_names() -> list[str]:
    """Return the values of `--game`, for shell completion."""
    from ringrift_core.game.config_key import CONFIG_KEYS

    return list(map(str, CONFIG_KEYS))


GameOption = Annotated[
    str | None, typer.Option("--game", help="Config key, such as hex8_2p.", autocompletion=complete_game_names)
]
GameListOption = Annotated[
    str | None, typer.Option("--game", help="Games to train, separated by commas, such as hex8_2p,square8_2p; or all.")
]
BoardOption = Annotated[str | None, typer.Option("--board-type", help="square8, square19, hex8 or hexagonal.")]
PlayersOption = Annotated[int | None, typer.Option("--num-players", help="2, 3 or 4.")]
JsonOption = Annotated[bool, typer.Option("--json", help="Print one JSON object.")]
SEED_MAX = (1 << 63) - 1
PathsArgument = Annotated[list[Path], typer.Argument(help="Files, or folders to search.", show_default=False)]
ProfileOption = Annotated[
    str | None, typer.Option(help="Profile that provides the default settings: local, demo, improve or production.")
]
SetOption = Annotated[
    list[str] | None,
    typer.Option("--set", metavar="PATH=VALUE", help="Change a setting, such as node.cores=4 (repeatable)."),
]
UntilTestedOption = Annotated[
    bool, typer.Option("--until-tested", help="Test the newest net of every game now, and stop when all have a result.")
]
NodeConfOption = Annotated[
    Path | None,
    typer.Option(
        help="File with this machine's environment variables (default: /etc/ringrift/node.conf, if it exists)."
    ),
]


def print_version(requested: bool) -> None:
    """Print the installed version and exit, if `--version` was given."""
    if requested:
        from ringrift_core.config.version import full_version

        typer.echo(full_version())
        raise typer.Exit


VersionOption = Annotated[
    bool,
    typer.Option(
        "--version", help="Print the version with its commit and exit.", is_eager=True, callback=print_version
    ),
]


def compile_kernels() -> None:
    """Compile the rules if that was not done on this machine yet, with a note on standard error."""
    from ringrift_core.kernel_cache import KernelSet, ensure_compiled

    ensure_compiled(KernelSet.ALL, lambda line: typer.echo(line, err=True))


def resolve_game(game: str | None, board_type: str | None, num_players: int | None) -> str:
    """Return the game named by --game, or by --board-type and --num-players (default hex8 with two)."""
    from ringrift_core.game.config_key import ConfigKey

    if game is None:
        game = f"{board_type or 'hex8'}_{2 if num_players is None else num_players}p"
    elif board_type is not None or num_players is not None:
        raise typer.BadParameter("use either --game, or --board-type and --num-players")
    return str(ConfigKey.parse_typed(game))


def parse_peers_option(text: str) -> tuple[str, ...]:
    """Parse peers into HOST:PORT, as the setting `node.peers` does. Raises ConfigError if one is not an address."""
    from ringrift_core.config.address_parsing import parse_peers
    from ringrift_core.config.environment import ConfigError

    try:
        return parse_peers((text,))
    except ValueError as error:
        raise ConfigError(f"--peers: {error}") from None


def parse_duration(text: str) -> float:
    """Parse an option's duration into seconds. Raises BadParameter if it is invalid or zero."""
    try:
        return parse_duration_s(text)
    except InvalidArgumentError as error:
        raise typer.BadParameter(str(error)) from None


def run_once_or_every(every_s: float | None, work: Callable[[], None]) -> None:
    """Run `work` once, or repeatedly for `--every`, in which case errors become lines on standard error."""
    if every_s is None:
        work()
        return
    while True:
        started_at = monotonic()
        try:
            work()
        except (RingriftError, OSError) as error:
            typer.echo(f"error: {error}", err=True)
        sleep(max(0.0, started_at + every_s - monotonic()))


@contextmanager
def pause_gc_for_imports() -> Iterator[None]:
    """Speed up large imports: modules are never garbage, and scanning them takes a sixth of the import time."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()
