"""The gradients of a whole net: the forward pass, the losses and the backward pass for one group after another.

A group's activations are still in the cache when its backward pass needs them. Threads that take different groups
share nothing that they write, and do not need Python until they are done.
"""

from ringrift_core.game.rules.jit import entry, kernel
from ringrift_core.nn.kernels.arrays import ONE, ZERO, Floats, PolicyHeadArrays, Scratch, Single, TrunkWeightArrays
from ringrift_core.nn.kernels.float_matmul import LANES
from ringrift_core.nn.kernels.forward import run_stem
from ringrift_core.nn.kernels.linear import clear, linear_backward, linear_forward
from ringrift_core.nn.kernels.loss_gradients import (
    add_result_losses,
    logits_backward,
    ownership_loss,
    policy_cross_entropy,
)
from ringrift_core.nn.kernels.simd_rows import copy_row
from ringrift_core.nn.kernels.training_arrays import (
    OWNERSHIP,
    POLICY,
    HeadScratch,
    HeadSettings,
    PackedParameters,
    TrainingBatch,
)
from ringrift_core.nn.kernels.trunk_backprop import (
    GradScratch,
    blocks_backward,
    blocks_forward,
    pack_lanes,
    stem_backward,
    unpack_lanes,
)


@entry("packed trunk trunk policy head_settings work slopes head_scratch training_batch int int packed floats")
def add_net_gradients(
    weights: PackedParameters,
    trunk: TrunkWeightArrays,
    transposed: TrunkWeightArrays,
    policy: PolicyHeadArrays,
    settings: HeadSettings,
    scratch: Scratch,
    grads: GradScratch,
    heads: HeadScratch,
    batch: TrainingBatch,
    first: int,
    end: int,
    out: PackedParameters,
    losses: Floats,
) -> None:
    """Add the gradients of the samples first .. end - 1 to `out`, and the sums of their losses to `losses`.

    `first` is a multiple of LANES. `transposed` is as in `trunk_backward`. Of `policy`, only ids and reach are read.
    """
    features = heads.summary[2 * len(scratch.shift) :]
    features_grad = heads.summary_grad[2 * len(scratch.shift) :]
    for start in range(first, end, LANES):
        count = min(LANES, end - start)
        cells = batch.cells[start:]

        # Run the net. `grads.shift` is free until the backward pass.
        for lane in range(count):
            for i in range(len(batch.features[start])):
                features[i * LANES + lane] = batch.features[start + lane][i]
        linear_forward(weights.globals, features, grads.shift[0])
        unpack_lanes(grads.shift, scratch.turned, heads.shift, 0, count)
        run_stem(trunk, scratch, cells, heads.shift, 0, count)
        blocks_forward(trunk, scratch, heads.steps)
        heads_forward(weights, settings, scratch, heads)

        # Compute the losses. Lanes without a sample keep a gradient of zero.
        clear(heads.results_grad)
        for row in range(len(heads.planes_grad)):
            clear(heads.planes_grad[row])
        losses[OWNERSHIP] += ownership_loss(scratch.planes, settings.ownership_plane, heads, batch, start, count)
        for sample in range(start, start + count):
            losses[POLICY] += policy_cross_entropy(policy, scratch, batch, sample, heads.buffer)
            logits_backward(policy, scratch.planes, heads, batch, sample, out.reach)
            add_result_losses(heads, batch, sample, losses)

        # Backpropagate them.
        heads_backward(weights, settings, grads, heads, out)
        blocks_backward(transposed, grads, heads.steps, out.matrices, out.biases)
        for lane in range(count):
            clear(heads.shift[lane])
        stem_backward(transposed, grads, cells, 0, count, out.table, heads.shift)
        pack_lanes(heads.shift, grads.turned, grads.shift, 0, count)
        linear_backward(weights.globals, out.globals, features, features_grad, grads.shift[0], heads.buffer)


@kernel
def heads_forward(weights: PackedParameters, settings: HeadSettings, scratch: Scratch, heads: HeadScratch) -> None:
    """Compute `scratch.planes` and `heads.results` from the trunk's output."""
    cells = heads.steps[len(heads.steps) - 1]
    for cell in range(len(cells)):
        linear_forward(weights.planes, cells[cell], scratch.planes[cell])

    row_size = len(scratch.shift)
    for row in range(2):
        copy_row(heads.summary[row * row_size :], scratch.pooled[row])
    linear_forward(weights.special, heads.summary[: 2 * row_size], scratch.planes[len(cells)])

    linear_forward(weights.hidden, heads.summary, heads.hidden)
    centre_units(heads.hidden, settings.centred_units)
    scale_inactive_units(heads.hidden, heads.hidden, settings.slope)
    linear_forward(weights.results, heads.hidden, heads.results)


@kernel
def heads_backward(
    weights: PackedParameters, settings: HeadSettings, grads: GradScratch, heads: HeadScratch, out: PackedParameters
) -> None:
    """Backpropagate through `heads_forward` to `grads.x` and `grads.of_pooled`. Add the weights' gradients to `out`."""
    buffer = heads.buffer
    clear(heads.hidden_grad)
    clear(heads.summary_grad)
    linear_backward(weights.results, out.results, heads.hidden, heads.hidden_grad, heads.results_grad, buffer)
    scale_inactive_units(heads.hidden_grad, heads.hidden, settings.slope)
    centre_units(heads.hidden_grad, settings.centred_units)
    linear_backward(weights.hidden, out.hidden, heads.summary, heads.summary_grad, heads.hidden_grad, buffer)

    cells = heads.steps[len(heads.steps) - 1]
    row_size = len(grads.turned)
    pooled = heads.summary[: 2 * row_size]
    pooled_grad = heads.summary_grad[: 2 * row_size]
    linear_backward(weights.special, out.special, pooled, pooled_grad, heads.planes_grad[len(cells)], buffer)
    for row in range(2):
        copy_row(grads.of_pooled[row], pooled_grad[row * row_size : (row + 1) * row_size])

    for cell in range(len(cells)):
        clear(grads.x[cell])
        linear_backward(weights.planes, out.planes, cells[cell], grads.x[cell], heads.planes_grad[cell], buffer)


@kernel
def centre_units(x: Floats, units: int) -> None:
    """Subtract their mean from the first `units` rows of x[unit][lane]. The backward pass is the same operation."""
    for lane in range(LANES):
        total = ZERO
        for unit in range(units):
            total += x[unit * LANES + lane]
        for unit in range(units):
            x[unit * LANES + lane] -= total / Single(units)


@kernel
def scale_inactive_units(x: Floats, units: Floats, slope: float) -> None:
    """Multiply x by `slope` wherever `units` is not positive, as both passes of a leaky ReLU do."""
    for i in range(len(x)):
        x[i] *= ONE if units[i] > ZERO else Single(slope)
