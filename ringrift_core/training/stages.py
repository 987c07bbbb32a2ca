"""The two stages of a net's training, which the recipe and `ringrift selfplay` share. Loads no kernels.

Training *draws* each sample several times. A net's stage follows from its draws and those of its ancestors.
docs/design/training.md has the evidence for the numbers.
"""

import hashlib
from dataclasses import dataclass

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.formats.checkpoint_metadata import CheckpointMetadata
from ringrift_core.players.names import NET_SIMS, VERSIONED_EXPERTS, expert_net_path

TRAINED_DRAWS = 5_000_000  # a net is young until it has drawn this many samples
# The draws that a bundled net counts with. Its file omits what it had learned in the game that it was adapted from.
BUNDLED_DRAWS = 5_000_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Stage:
    """The values that differ between a young net and a trained one."""

    reason: str
    search_version: int  # of selfplay
    sims: int  # per decision in selfplay
    run_samples_min: int  # new samples that a run waits for
    passes: float  # draws for each new sample
    test_sims: int  # per decision in a gauntlet


YOUNG = Stage(
    reason="a young net learns most from many cheap games",
    search_version=1,
    sims=16,
    run_samples_min=30_000,
    passes=2.0,
    test_sims=NET_SIMS,
)
TRAINED = Stage(
    reason="a trained net learns only from a search that is well ahead of it",
    search_version=2,
    sims=64,
    run_samples_min=250_000,
    passes=3.0,
    test_sims=16,
)


def choose_stage(draws: int) -> Stage:
    """Return the stage of a net with this many draws."""
    return TRAINED if draws >= TRAINED_DRAWS else YOUNG


def count_checkpoint_draws(key: ConfigKey, sha256: str, metadata: CheckpointMetadata) -> int:
    """Count the draws behind a net, as far as its file tells them."""
    # `samples_total` starts again at 0 when a net moves to other data, so it is only a lower bound.
    recorded = [metadata.train.get(name) for name in ("draws", "samples_total")]
    draws = max([0, *(count for count in recorded if type(count) is int)])

    bundled_paths = {expert_net_path(key, name) for name in VERSIONED_EXPERTS}
    bundled_digests = {hashlib.sha256(path.read_bytes()).hexdigest() for path in bundled_paths}
    if sha256 in bundled_digests or metadata.parent in bundled_digests:
        return max(draws, BUNDLED_DRAWS)
    return draws
