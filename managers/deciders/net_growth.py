"""Decides when nets grow; pure.

Occasionally a run trains the next larger net as well, and the one that plays better in the same time continues
(ringrift_core/jobs/contest.py). Nets therefore grow only when it pays off, on any hardware.
"""

from config.schema import Settings
from config.sections import NET_SIZES
from managers.state.learners import Learner, NetRecord
from managers.state.tasks import EITHER
from ringrift_core.errors import RulesError
from ringrift_core.nn.net_size import cost_of, size_of_net

FIRST_SIZE = "nano"
EVERY_S = 2700.0  # between two contests where there are GPUs; each configuration has one in turn
CPU_EVERY_S = 6 * 3600.0  # elsewhere: on cores a larger net costs six times as much, and seldom pays
SAMPLES_LEAST = 1 << 23  # before the first; two cores need about two hours for this many


def next_size(learner: Learner, net: NetRecord, settings: Settings, *, on_gpu: bool) -> str | None:
    """The size in which a net is trained further, or two that compete; None: as it is. A net never shrinks."""
    (present, *larger), asked = _sizes_from(learner.game, net), settings.training.size
    if asked != "auto":
        return asked if asked in larger else None
    parent, every_s = learner.nets.get(net.parent or ""), (EVERY_S if on_gpu else CPU_EVERY_S) * len(settings.games)
    is_due = parent is not None and net.at // every_s > parent.at // every_s and net.samples_total >= SAMPLES_LEAST
    return f"{present}{EITHER}{larger[0]}" if larger and is_due else None


def larger_size(game: str, net: NetRecord, wanted: str) -> str:
    """The size that a person wants for a net; RulesError when it is not a larger one."""
    present, *larger = _sizes_from(game, net)
    if wanted not in larger:
        into = f"can grow to {', '.join(larger)}" if larger else "has the largest size"
        raise RulesError(f"cannot grow to that size; the net of {game} is {present}: it {into}")
    return wanted


def _sizes_from(game: str, net: NetRecord) -> tuple[str, ...]:
    """The size of a net, and all larger ones."""
    return NET_SIZES[NET_SIZES.index(size_of_net(game, net.size_bytes)) :]


def run_cost(game: str, net: NetRecord, size: str | None) -> float:
    """How many times as long a step takes with the size or sizes of a run as with the net as it is."""
    present = size_of_net(game, net.size_bytes)
    return sum(cost_of(game, each) for each in (size or present).split(EITHER)) / cost_of(game, present)
