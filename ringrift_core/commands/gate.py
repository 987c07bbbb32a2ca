"""`ringrift gate`: runs the strength regression gate for CI pipelines."""

from pathlib import Path

from ringrift_core.commands.progress_line import progress_display
from ringrift_core.config.environment import win_rate_overrides
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.gate import ci_regression as ci
from ringrift_core.evaluation.gate.thresholds import GateThresholds
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.storage import fsync_folder, make_writable_folder, write_atomic
from ringrift_core.text_normalization import normalize_keyword


def run_gate_command(mode: str, game: str | None, model: Path | None, seed: int, output: Path | None) -> int:
    """Run the command; returns its exit code: 0 passed, 1 not passed. The report is written either way."""
    mode = normalize_keyword(mode)
    if mode not in list(ci.GateThoroughness):
        raise InvalidArgumentError(f"unknown mode {mode!r}; choose from {', '.join(ci.GateThoroughness)}")
    level = ci.GateThoroughness(mode)
    if output is not None:
        make_writable_folder(output.parent)

    agent = None
    if model is not None and game is not None:
        key = ConfigKey.parse(game)
        agent = ci.load_model_agent(str(model), key)
        matches = ci.model_match_specs(key, agent.identity.name, level, GateThresholds(**win_rate_overrides()))
    else:
        defaults = ci.CI_GAMES if level is ci.GateThoroughness.CI else ci.NIGHTLY_GAMES
        names = (game,) if game else defaults
        matches = [match for name in names for match in ci.built_in_match_specs(ConfigKey.parse(name), level)]

    with progress_display() as progress_line:
        report = ci.run_gate(matches, level, seed, agent, progress_line.show)
    if output is not None:
        write_atomic(output, (report.model_dump_json(indent=1) + "\n").encode())
        fsync_folder(output.parent)
    print(format_gate_report(report))
    return 0 if report.passes else 1


def format_gate_report(report: ci.GateReport) -> str:
    """Format the report as one line per match, followed by the verdict."""
    lines = []
    for match in report.matches:
        condition = "proven above" if match.require_significance else "at least"
        lines.append(
            f"{'ok' if match.passes else 'FAILED':6} {match.name}: {match.wins} of {match.decisive_games} "
            f"({match.win_rate:.1%}, {match.win_rate_ci_low:.1%}-{match.win_rate_ci_high:.1%}), required: "
            f"{condition} {match.min_win_rate:.1%}{'' if match.blocking else ' (not blocking)'}"
        )
    return "\n".join([*lines, f"{report.mode} gate, seed {report.seed}: {'passed' if report.passes else 'failed'}"])
