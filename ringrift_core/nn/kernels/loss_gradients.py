"""The losses that training/losses.py defines, with their gradients at the outputs of the heads.

Losses are plain sums here; gradients are multiplied by `TrainingBatch.scales`. Sample i is in lane i % LANES.
"""

from math import exp, log, log1p

from ringrift_core.game.rules.jit import kernel
from ringrift_core.nn.kernels import arrays
from ringrift_core.nn.kernels.arrays import ONE, ZERO, FloatRows, Floats, PolicyHeadArrays, Scratch, Single
from ringrift_core.nn.kernels.float_matmul import LANES
from ringrift_core.nn.kernels.forward import action_logit, mean_logit_over_cells
from ringrift_core.nn.kernels.policy_logits import SCALE, VECTOR
from ringrift_core.nn.kernels.training_arrays import FINISH, OWNERSHIP, POLICY, SCORE, VALUE, HeadScratch, TrainingBatch


@kernel
def cross_entropy(logits: Floats, targets: Floats, scale: float) -> float:
    """Return the cross-entropy of targets and softmax(logits). Replace the logits with `scale` times their gradient."""
    largest = logits[0]
    for i in range(len(targets)):
        largest = max(largest, logits[i])

    loss: float = ZERO
    exp_sum = ZERO
    target_sum: float = ZERO
    for i in range(len(targets)):
        shifted = logits[i] - largest
        loss -= targets[i] * shifted
        logits[i] = exp(shifted)
        exp_sum += logits[i]
        target_sum += targets[i]

    normaliser = target_sum / exp_sum
    for i in range(len(targets)):
        logits[i] = Single(scale) * (logits[i] * normaliser - targets[i])
    return loss + target_sum * log(exp_sum)


@kernel
def policy_cross_entropy(
    policy: PolicyHeadArrays, scratch: Scratch, batch: TrainingBatch, sample: int, logits: Floats
) -> float:
    """Return a sample's policy loss, and write the gradient of its logits to the start of `logits`."""
    lane = sample % LANES
    first = batch.offsets[sample]
    end = batch.offsets[sample + 1]
    member = batch.first_member[sample]
    for i in range(first, end):
        if member < len(batch.member_of) and batch.member_of[member] == i:
            logits[i - first], size = mean_logit_over_cells(
                policy, scratch, lane, batch.ids[i], batch.member_of, batch.member_cell, member
            )
            member += size
        else:
            logits[i - first] = action_logit(policy, scratch, lane, batch.ids[i])
    return cross_entropy(logits, batch.policy[first:end], batch.scales[POLICY])


@kernel
def logits_backward(
    policy: PolicyHeadArrays, planes: FloatRows, heads: HeadScratch, batch: TrainingBatch, sample: int, reach: Floats
) -> None:
    """Backpropagate the gradient of a sample's logits in `heads.buffer`, adding to `heads.planes_grad` and `reach`."""
    out = heads.planes_grad
    member = batch.first_member[sample]
    for i in range(batch.offsets[sample], batch.offsets[sample + 1]):
        gradient = heads.buffer[i - batch.offsets[sample]]
        lookup = policy.ids[batch.ids[i]]
        cell = lookup[arrays.CELL]
        landing = lookup[arrays.LANDING]
        place = lookup[arrays.PLANE] * LANES + sample % LANES
        first_member = member
        while member < len(batch.member_of) and batch.member_of[member] == i:
            member += 1

        if member > first_member:  # The logit of a line or region is a mean over its cells.
            for j in range(first_member, member):
                out[batch.member_cell[j]][place] += gradient / (member - first_member)
        elif landing == arrays.NONE:
            out[cell][place] += gradient
        else:  # The logit of a ray is a bias plus the product of two vectors.
            reach[lookup[arrays.BIAS]] += gradient
            factor = Single(gradient * SCALE)
            for source_place in range(place, place + VECTOR * LANES, LANES):
                landing_place = source_place + VECTOR * LANES
                out[cell][source_place] += factor * planes[landing][landing_place]
                out[landing][landing_place] += factor * planes[cell][source_place]


@kernel
def ownership_loss(
    planes: FloatRows, first_plane: int, heads: HeadScratch, batch: TrainingBatch, start: int, count: int
) -> float:
    """Return the ownership loss of `count` samples from `start` on, and write its gradient to `heads.planes_grad`."""
    logits = heads.buffer
    target = heads.one_hot
    loss = 0.0
    for cell in range(len(planes) - 1):
        for lane in range(count):
            for owner in range(len(target)):
                logits[owner] = planes[cell][(first_plane + owner) * LANES + lane]
                target[owner] = ONE if owner == batch.ownership[start + lane][cell] else ZERO
            loss += cross_entropy(logits, target, batch.scales[OWNERSHIP])
            for owner in range(len(target)):
                heads.planes_grad[cell][(first_plane + owner) * LANES + lane] = logits[owner]
    return loss


@kernel
def add_result_losses(heads: HeadScratch, batch: TrainingBatch, sample: int, losses: Floats) -> None:
    """Add a sample's value, score and finish losses to `losses`, and write their gradients to `heads.results_grad`."""
    place = sample % LANES
    players = len(batch.value[sample])
    for seat in range(players):
        heads.buffer[seat] = heads.results[place + seat * LANES]
    losses[VALUE] += cross_entropy(heads.buffer, batch.value[sample], batch.scales[VALUE])
    for seat in range(players):
        heads.results_grad[place] = heads.buffer[seat]
        place += LANES

    # The smooth L1 loss is quadratic up to an error of 1, and linear beyond it.
    for i in range(len(batch.score[sample])):
        error = heads.results[place] - batch.score[sample][i]
        slope = max(-1.0, min(1.0, error))
        losses[SCORE] += slope * (error - slope / 2)
        heads.results_grad[place] = batch.scales[SCORE] * slope
        place += LANES

    # This form of the binary cross-entropy cannot overflow.
    for i in range(len(batch.finish[sample])):
        logit = heads.results[place]
        target = batch.finish[sample][i]
        softplus = max(logit, 0.0) + log1p(exp(-abs(logit)))
        losses[FINISH] += softplus - logit * target
        heads.results_grad[place] = batch.scales[FINISH] * (exp(logit - softplus) - target)
        place += LANES
