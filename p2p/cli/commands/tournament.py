"""`ringrift tournament`: plays every pairing of some players, once or as new nets appear, and rates them."""

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p.cli.shared_options import (
    SEED_MAX,
    BoardOption,
    EveryOption,
    GameOption,
    JsonOption,
    PlayersOption,
    compile_kernels,
    resolve_game,
    run_once_or_every,
)

if TYPE_CHECKING:
    from ringrift_core.commands.tournament import TournamentArguments

RESULTS = Path("results")

DataDirOption = Annotated[
    Path | None,
    typer.Option(
        help="Data folder of a node: its champions and newest nets play, and the games count toward its ratings."
    ),
]
AgentsOption = Annotated[
    str,
    typer.Option(help="Players, separated by commas: names or paths of nets, with :SIMS if they search (see play)."),
]


def tournament(
    game: GameOption = None,
    board_type: BoardOption = None,
    num_players: PlayersOption = None,
    agents: AgentsOption = "",
    games: Annotated[
        int, typer.Option(min=1, max=100_000, help="Games per pairing, rounded up to full seat rotations.")
    ] = 20,
    seed: Annotated[int, typer.Option(min=0, max=SEED_MAX, help="Seed for the openings and players.")] = 1,
    out: Annotated[Path, typer.Option(help="Folder of the matches.")] = RESULTS,
    data_dir: DataDirOption = None,
    baselines: Annotated[
        bool, typer.Option("--include-baselines/--no-baselines", help="Include the random and heuristic players.")
    ] = True,
    leaderboard_only: Annotated[
        bool, typer.Option("--leaderboard-only", help="Rate the stored games without playing new ones.")
    ] = False,
    every: EveryOption = None,
    as_json: JsonOption = False,
) -> None:
    """Play every pairing of some players, store the matches, and rate the players of all stored matches."""
    from ringrift_core.commands.tournament import (
        TournamentArguments,
        champion_and_newest_nets,
        format_standings,
        run_tournament_command,
    )

    if data_dir is not None and out != RESULTS:
        raise typer.BadParameter("use either --data-dir or --out")
    names_game = (game, board_type, num_players) != (None, None, None)
    key = resolve_game(game, board_type, num_players)
    if not leaderboard_only:
        compile_kernels()

    def play(key: str, results: Path, nets: tuple[str, ...]) -> None:
        if not leaderboard_only:
            arguments = TournamentArguments(key, agents, games, seed, baselines, nets)
            if data_dir is not None:
                arguments = _adapt_to_cluster(arguments, data_dir)
            run_tournament_command(arguments, results, lambda line: typer.echo(line, err=True))
        typer.echo(format_standings(key, results, as_json=as_json))

    def play_round() -> None:
        if data_dir is None:
            play(key, out, ())
            return
        from managers.machine.node_folder import NodeFolder
        from ringrift_core.game.config_key import CONFIG_KEYS

        folder = NodeFolder(data_dir.absolute())
        for game_key in (key,) if names_game else map(str, CONFIG_KEYS):
            if nets := champion_and_newest_nets(folder.models, game_key):
                play(game_key, folder.results(game_key), nets)

    run_once_or_every(every, play_round)


def _adapt_to_cluster(arguments: "TournamentArguments", data_dir: Path) -> "TournamentArguments":
    """Resolve the cluster's nets among the players, and use its gauntlets' search. Both can change between rounds."""
    from p2p.cli.cluster_lookup import ClusterLookup
    from p2p.cli.target_node import NodeTarget
    from ringrift_core.commands.play import parse_agent_names

    cluster = ClusterLookup(NodeTarget(data_dir=data_dir))
    names = parse_agent_names(arguments.agents) if arguments.agents else ()
    players = [cluster.localize_player(player, arguments.game) for player in names]
    return replace(arguments, agents="", nets=(*players, *arguments.nets))
