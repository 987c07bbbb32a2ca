"""The part job: plays consecutive chunks of a gauntlet in advance for the process that runs the gauntlet.

The games are those that the gauntlet itself would play: agents, openings and random generators come from the same spec.
They are written to `out` as a stored match of purpose "part", which does not count for ratings: its games count in the
gauntlet's match.
"""

from collections.abc import Callable
from datetime import UTC, datetime

from ringrift_core.blob_digest import hash_file_chunks
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.gate.distributed_matchup import PART_PURPOSE
from ringrift_core.evaluation.gate.gauntlet import GameGauntlet
from ringrift_core.evaluation.matches.match_file import write_match
from ringrift_core.evaluation.matches.series import SeriesHooks
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.gauntlet import gauntlet_settings, load_gauntlet_agents
from ringrift_core.jobs.runtime.device_reporter import DeviceReporter
from ringrift_core.jobs.runtime.lifecycle import EmitReport, JobStopped, make_raise_if_stopped
from ringrift_core.jobs.spec import GauntletPartSpec
from ringrift_core.storage import make_writable_folder


def run_gauntlet_part(spec: GauntletPartSpec, emit: EmitReport, stopped: Callable[[], bool]) -> None:
    """Play the chunks at once, or until `stopped()`. Raises InvalidArgumentError if the gauntlet has no such chunks.

    `emit` gets a device report and then a done or a stopped one.
    """
    gauntlet_spec = spec.gauntlet
    key = ConfigKey.parse(gauntlet_spec.game)
    candidate, opponents = load_gauntlet_agents(gauntlet_spec, key)
    make_writable_folder(spec.out)
    stopped = DeviceReporter(stopped, emit, [candidate.evaluator])
    gauntlet = GameGauntlet(
        key, gauntlet_settings(gauntlet_spec), spec.out, SeriesHooks(beat=make_raise_if_stopped(stopped))
    )
    matchups = gauntlet.matchup_order(candidate, opponents)

    # A part must begin and end where chunks of its matchup do.
    chunks = gauntlet.chunks(matchups[spec.row].role) if spec.row < len(matchups) else ()
    boundaries = {block for chunk in chunks for block in chunk}
    if spec.first >= spec.last or not boundaries >= {spec.first, spec.last}:
        raise InvalidArgumentError(
            f"invalid job: match {spec.row} of the gauntlet has no chunk with blocks {spec.first} to {spec.last - 1}"
        )

    series = gauntlet.series(spec.row, candidate, matchups[spec.row])
    try:
        games = series.play(spec.first, spec.last)
    except JobStopped:
        emit({"event": "stopped"})
        return
    path = write_match(
        spec.out, series.match(games, seed=gauntlet_spec.seed, purpose=PART_PURPOSE, now=datetime.now(UTC))
    )
    blob, _ = hash_file_chunks(path)
    emit({"event": "done", "sha256": blob.sha256, "games": len(games)})
