"""`ringrift gauntlet`: tests a candidate against each opponent in turn."""

import signal
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

from ringrift_core.commands.progress_line import progress_display
from ringrift_core.commands.worker_processes import SIGNAL_EXIT_BASE
from ringrift_core.config.environment import gauntlet_games_min, win_rate_overrides
from ringrift_core.evaluation.gate.gauntlet import GameGauntlet, GauntletSettings, MatchupProgress, gauntlet_opponents
from ringrift_core.evaluation.gate.gauntlet_result import GauntletResult
from ringrift_core.evaluation.gate.sprt import Sprt, SprtOutcome
from ringrift_core.evaluation.gate.thresholds import GateThresholds
from ringrift_core.evaluation.openings import BOOK_BY_SEARCH
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.factory import Agent, load_agent

TABLE_HEADER = (
    f"{'opponent':10} {'agent':28} {'games':>5} {'wins':>5} {'share':>6}  {'95 %':14} {'H0':>6} {'H1':>6} "
    f"{'LLR':>6}  {'bounds':14} outcome"
)


@dataclass(frozen=True, slots=True)
class GauntletArguments:
    """The arguments of the command; players are named as in players/factory.py."""

    game: str
    candidate: str
    champion: str | None
    anchors: tuple[str, ...]
    games: int | None
    games_max: int | None
    candidate_number: int
    sims: int
    seed: int
    out: Path
    deterministic: bool


def run_gauntlet_command(arguments: GauntletArguments, *, as_json: bool) -> int:
    """Run the command; returns its exit code: 0 passed, 1 not passed."""
    key = ConfigKey.parse(arguments.game)
    settings = build_gauntlet_settings(arguments)

    def agent(text: str) -> Agent:
        return load_agent(text, key, net_sims=arguments.sims, deterministic=arguments.deterministic)

    candidate = agent(arguments.candidate)
    runner = GameGauntlet(key, replace(settings, book=BOOK_BY_SEARCH[candidate.identity.search]), arguments.out)
    champion = agent(arguments.champion) if arguments.champion else None
    opponents = gauntlet_opponents(key, champion, [agent(text) for text in arguments.anchors])

    with progress_display() as progress_line:
        try:
            result = runner.run(
                candidate,
                opponents,
                datetime.now(UTC),
                lambda progress: progress_line.show(format_progress(arguments.candidate, progress)),
            )
        except KeyboardInterrupt:
            progress_line.print_warning("stopped without a result; finished matches are saved")
            return SIGNAL_EXIT_BASE + signal.SIGINT
    path = runner.save_result(result)
    print(result.model_dump_json() if as_json else f"{format_result_table(result)}\n{path}")
    return 0 if result.verdict is SprtOutcome.PASSED else 1


def build_gauntlet_settings(arguments: GauntletArguments) -> GauntletSettings:
    """The settings of a gauntlet: from the arguments, else from the environment, else the defaults."""
    games = gauntlet_games_min() if arguments.games is None else arguments.games
    if arguments.games is None and games is not None and arguments.games_max is not None:
        games = min(games, arguments.games_max)
    return GauntletSettings(
        seed=arguments.seed,
        games=games,
        games_max=arguments.games_max,
        candidate_number=arguments.candidate_number,
        thresholds=GateThresholds(**win_rate_overrides()),
    )


def format_progress(candidate: str, progress: MatchupProgress) -> str:
    """Describe the progress of a matchup in one line."""
    low, high = progress.bounds
    return (
        f"{candidate} against {progress.opponent} ({progress.name}): {progress.wins} of {progress.games} games "
        f"won (up to {progress.cap} are played); LLR {progress.llr:.2f} of {low:.2f} .. {high:.2f}"
    )


def format_result_table(result: GauntletResult) -> str:
    """Format the result as one line per matchup, followed by the verdict."""
    lines = [f"{result.candidate.name} on {result.config_key}, seed {result.seed}, {result.book.name}", TABLE_HEADER]
    for matchup in result.rows:
        low, high = Sprt(matchup.h0, matchup.h1, matchup.alpha, matchup.beta).bounds
        lines.append(
            f"{matchup.opponent:10} {matchup.agent.name[:28]:28} {matchup.games:5} {matchup.wins:5} "
            f"{matchup.share:6.1%}  "
            f"{f'{matchup.low:.1%}-{matchup.high:.1%}':14} {matchup.h0:6.1%} {matchup.h1:6.1%} {matchup.llr:6.2f}  "
            f"{f'{low:.2f} .. {high:.2f}':14} {matchup.outcome}"
        )
    return "\n".join([*lines, f"{result.verdict}: {result.reason}"])
