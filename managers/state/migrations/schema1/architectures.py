"""Schema 1 does not store a net's architecture: it is the one whose weights are closest in size to the net's file."""

from collections.abc import Callable

from managers.state.cluster_state import ClusterState
from managers.state.commands import AddNet, CommandPayload, Complete
from managers.state.migrations.schema1.traversal import map_jobs, map_nets
from managers.state.records.jobs import Job
from managers.state.records.learners import NetRecord
from managers.state.records.tasks import TrainingOutcome

DEFAULT_ARCH = "nano"
ARCHS = ("nano", "micro", "small", "base", "large", "huge")
WEIGHTS_BYTES = {  # by game, in the order of ARCHS
    "square8_2p": (364_168, 1_939_464, 12_384_264, 41_579_272, 98_436_616, 196_001_288),
    "square8_3p": (365_080, 1_940_504, 12_385_560, 41_580_824, 98_438_424, 196_003_096),
    "square8_4p": (365_992, 1_941_544, 12_386_856, 41_582_376, 98_440_232, 196_004_904),
    "square19_2p": (364_168, 1_939_464, 12_384_264, 41_579_272, 98_436_616, 196_001_288),
    "square19_3p": (365_080, 1_940_504, 12_385_560, 41_580_824, 98_438_424, 196_003_096),
    "square19_4p": (365_992, 1_941_544, 12_386_856, 41_582_376, 98_440_232, 196_004_904),
    "hex8_2p": (363_840, 1_938_880, 12_383_168, 41_577_664, 98_434_496, 195_999_168),
    "hex8_3p": (364_752, 1_939_920, 12_384_464, 41_579_216, 98_436_304, 196_000_976),
    "hex8_4p": (365_664, 1_940_960, 12_385_760, 41_580_768, 98_438_112, 196_002_784),
    "hexagonal_2p": (363_840, 1_938_880, 12_383_168, 41_577_664, 98_434_496, 195_999_168),
    "hexagonal_3p": (364_752, 1_939_920, 12_384_464, 41_579_216, 98_436_304, 196_000_976),
    "hexagonal_4p": (365_664, 1_940_960, 12_385_760, 41_580_768, 98_438_112, 196_002_784),
}


def guess_arch(game: str, size_bytes: int) -> str:
    """The architecture of a game's net whose file has this size."""
    distances = [abs(size_bytes - weights_bytes) for weights_bytes in WEIGHTS_BYTES[game]]
    return ARCHS[distances.index(min(distances))]


def upgrade_command(payload: CommandPayload, state: ClusterState) -> CommandPayload:
    """Name the architecture of a net that a command adds."""
    if isinstance(payload, AddNet):
        return _add_arch(payload, payload.game)
    if isinstance(payload, Complete) and isinstance(payload.outcome, TrainingOutcome):
        job = state.jobs.get(payload.job)
        return payload.model_copy(update={"outcome": _add_arch(payload.outcome, job.game)}) if job else payload
    return payload


def upgrade_state(state: ClusterState) -> ClusterState:
    """Name the architecture of all nets and training outcomes."""
    return map_nets(_map_outcomes(state, _add_arch), _add_arch)


def downgrade_state(state: ClusterState) -> ClusterState:
    """Drop the architecture of all nets and training outcomes."""
    return map_nets(_map_outcomes(state, _drop_arch), _drop_arch)


def _map_outcomes(state: ClusterState, convert: Callable[[TrainingOutcome, str], TrainingOutcome]) -> ClusterState:
    def convert_job(job: Job) -> Job:
        if not isinstance(job.outcome, TrainingOutcome):
            return job
        return job.model_copy(update={"outcome": convert(job.outcome, job.game)})

    return map_jobs(state, convert_job)


def _add_arch[NetT: (AddNet, NetRecord, TrainingOutcome)](net: NetT, game: str) -> NetT:
    return net.model_copy(update={"arch": guess_arch(game, net.size_bytes)})


def _drop_arch[NetT: (NetRecord, TrainingOutcome)](net: NetT, _game: str) -> NetT:
    return net.model_copy(update={"arch": DEFAULT_ARCH})
