"""Splits a batch into parts, for a device that has too little memory for all of it at once.

Every loss is a mean over rows, so the gradients of the parts, weighted by their shares of the rows, sum to those of the
whole batch, apart from rounding.
"""

from collections.abc import Iterator
from itertools import pairwise

from ringrift_core.game.batch import IntArray
from ringrift_core.nn.net import NetInputs
from ringrift_core.training.batch_encoder import sample_offsets
from ringrift_core.training.batches import TrainingTargets

MicroBatch = tuple[NetInputs, TrainingTargets, float]  # the number is its share of the rows


def split_micro_batches(
    inputs: NetInputs, targets: TrainingTargets, count: int, starts: IntArray | None = None
) -> Iterator[MicroBatch]:
    """The batch in `count` parts of about the same number of rows; a single part is the batch itself.

    `starts` are the batch's `sample_offsets`. Without them they are read from the device, which waits for it.
    """
    if count == 1:
        yield inputs, targets, 1.0
        return
    if starts is None:
        starts = sample_offsets({name: getattr(inputs, name).cpu().numpy() for name in ("counts", "rays", "member_of")})
    size = len(inputs.counts)
    ends = [size * number // count for number in range(count + 1)]
    for first, last in pairwise(ends):
        legal, rays, members = (slice(*it) for it in starts[:, [first, last]].tolist())
        part = NetInputs(
            cells=inputs.cells[first:last],
            globals=inputs.globals[first:last],
            counts=inputs.counts[first:last],
            ids=inputs.ids[legal],
            rays=inputs.rays[rays] - legal.start,
            member_of=inputs.member_of[members] - legal.start,
            member_cell=inputs.member_cell[members],
        )
        rest = (it[first:last] for it in (targets.value, targets.ownership, targets.score, targets.finish))
        yield part, TrainingTargets(targets.policy[legal], *rest), (last - first) / size
