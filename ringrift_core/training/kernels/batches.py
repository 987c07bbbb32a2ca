"""Writes batches of a net's inputs and targets from replayed samples, each under a symmetry of the board.

A batch has three lists of varying length, as in `NetInputs`: legal ids, rays and members. `starts` gives each sample
its slots in them. Slots that a sample does not need become padding: a RAY id with the target PADDING, and rays and
members that point to it. The net computes a logit for such an id, and the loss ignores it.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Rows, Table, Words, entry, kernel, register_named_tuple
from ringrift_core.game.rules.observation import observe_cells, observe_globals
from ringrift_core.game.rules.symmetry import map_action, map_cell, map_state
from ringrift_core.nn.kernels.encoding import write_action_cells
from ringrift_core.nn.tactics.kernels.features import RAW_FIELDS, write_tactical_fields

PADDING = -1.0  # the policy target of an id that only fills a slot

# the lists of a batch
IDS = 0
RAYS = 1
MEMBERS = 2
LISTS = 3


class SampleArrays(NamedTuple):
    """The arrays of `TrainingSamples` that a symmetry changes."""

    states: Any  # [samples, words]
    offsets: Any  # [samples + 1] into `ids` and `policy`
    ids: Any
    policy: Any
    ownership: Any  # [samples, cells]


class BatchArrays(NamedTuple):
    """The fields of `NetInputs` and `TrainingTargets` that depend on the symmetry, for several batches."""

    cells: Any  # [batches * batch, fields * cells]
    globals: Any  # [batches * batch, fields]
    ownership: Any  # [batches * batch, cells]
    ids: Any  # [batches, slots], as are the next four
    policy: Any
    rays: Any
    member_of: Any
    member_cell: Any


class WorkerScratch(NamedTuple):
    """Scratch memory, with a row for each worker."""

    images: Any  # [workers, words] a state under its symmetry
    rules: Any  # [workers, scratch_length]
    views: Any  # [workers, directions, cells + 1]
    tactics: Any  # [workers, SCRATCH_ROWS, cells + 1]


register_named_tuple(
    "sample_arrays", SampleArrays, states="states", offsets="longs", ids="ids", policy="floats", ownership="bytes"
)
register_named_tuple(
    "batch_arrays",
    BatchArrays,
    cells="bytes",
    globals="states",
    ownership="longs_rows",
    ids="ints_rows",
    policy="floats_rows",
    rays="longs_rows",
    member_of="longs_rows",
    member_cell="longs_rows",
)
register_named_tuple(
    "worker_scratch", WorkerScratch, images="states", rules="states", views="longs_blocks", tactics="longs_blocks"
)


@kernel
def is_ray(geometry: Table, action: int) -> bool:
    """Whether an id is a RAY id."""
    return geometry[at.RAY_ID] <= action < geometry[at.LINE_ALL_ID]


@entry("g states longs ids longs s longs_rows")
def count_batch_slots(
    geometry: Table, states: Rows, offsets: Words, ids: Words, draws: Words, scratch: Words, slots: Rows
) -> None:
    """Write how many slots each drawn sample needs to slots [LISTS, draws]. No symmetry changes these numbers."""
    for i in range(len(draws)):
        sample = draws[i]
        rays = 0
        members = 0
        for position in range(offsets[sample], offsets[sample + 1]):
            if is_ray(geometry, ids[position]):
                rays += 1
            elif ids[position] >= geometry[at.LINE_ALL_ID]:
                members += write_action_cells(geometry, states[sample], scratch, ids[position])
        slots[IDS][i] = offsets[sample + 1] - offsets[sample]
        slots[RAYS][i] = rays
        slots[MEMBERS][i] = members


@kernel
def write_lists(
    geometry: Table,
    samples: SampleArrays,
    sample: int,
    symmetry: int,
    image: Words,
    scratch: Words,
    starts: Rows,
    row: int,
    out: BatchArrays,
    batch: int,
) -> None:
    """Fill the slots of the sample in a row of a batch: from starts[list][row] up to those of the next row."""
    slot = starts[IDS][row]
    ray = starts[RAYS][row]
    member = starts[MEMBERS][row]
    for position in range(samples.offsets[sample], samples.offsets[sample + 1]):
        action = map_action(geometry, samples.states[sample], scratch, symmetry, samples.ids[position])
        out.ids[batch][slot] = action
        out.policy[batch][slot] = samples.policy[position]
        if is_ray(geometry, action):
            out.rays[batch][ray] = slot
            ray += 1
        elif action >= geometry[at.LINE_ALL_ID]:
            for i in range(write_action_cells(geometry, image, scratch, action)):
                out.member_of[batch][member] = slot
                out.member_cell[batch][member] = scratch[i]
                member += 1
        slot += 1

    for spare in range(slot, starts[IDS][row + 1]):
        out.ids[batch][spare] = geometry[at.RAY_ID]
        out.policy[batch][spare] = PADDING
    for spare in range(ray, starts[RAYS][row + 1]):
        out.rays[batch][spare] = slot
    for spare in range(member, starts[MEMBERS][row + 1]):
        out.member_of[batch][spare] = slot
        out.member_cell[batch][spare] = 0


@entry("int int g sample_arrays longs longs longs_blocks worker_scratch batch_arrays")
def write_batches(
    first: int,
    last: int,
    geometry: Table,
    samples: SampleArrays,
    draws: Words,
    symmetries: Words,
    starts: Sequence[Rows],
    scratch: WorkerScratch,
    out: BatchArrays,
) -> None:
    """Do the work of the workers first .. last - 1, which take the draws in turn.

    `draws` and `symmetries` are [batches * batch], `starts` is [batches, LISTS, batch + 1]. A sample with spare slots
    for rays or members needs a spare slot for an id.
    """
    batch_size = len(draws) // len(starts)
    cell_count = geometry[at.CELLS]
    for worker in range(first, last):
        image = scratch.images[worker]
        for i in range(worker, len(draws), len(scratch.images)):
            sample = draws[i]
            symmetry = symmetries[i]
            map_state(geometry, samples.states[sample], symmetry, image)
            observe_cells(geometry, image, out.cells[i])
            observe_globals(image, out.globals[i])
            if len(out.cells[i]) > RAW_FIELDS * cell_count:
                write_tactical_fields(geometry, image, scratch.views[worker], scratch.tactics[worker], out.cells[i])
            for cell in range(cell_count):
                out.ownership[i][map_cell(geometry, symmetry, cell)] = samples.ownership[sample][cell]

            batch = i // batch_size
            row = i % batch_size
            write_lists(
                geometry, samples, sample, symmetry, image, scratch.rules[worker], starts[batch], row, out, batch
            )
