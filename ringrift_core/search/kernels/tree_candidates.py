"""Chooses the decisions that an evaluated node keeps: the most probable ones, at the root after Gumbel noise.

A simulation expands at most one decision of a node. A node with many decisions therefore keeps only one for each
simulation that can still reach it. A node with few keeps them all unsorted, and finds the best one on demand.
"""

import math

from ringrift_core.game.rules.jit import Words, kernel
from ringrift_core.game.rules.playout import LEHMER_MODULUS, next_random
from ringrift_core.search.kernels import tree_arrays as tree
from ringrift_core.search.kernels.tree_arrays import Floats, Tree, root_index

PRIOR_MIN = 1e-9  # keeps the weighted mean of visited decisions defined where the evaluator gives one no chance
KEPT_SHARE = 16  # a node keeps all its decisions if it has at most this many per future visit
TIE_NOISE = 1e-6  # scale of the noise when exploration is off: it only breaks ties at random
MARGIN = 1.00001  # allows for rounding in the bound with which `sample_gumbel_top_k` skips decisions


@kernel
def first_choice_index(trees: Tree, slot: int, node: int) -> int:
    """Index of a node's first choice."""
    return slot * trees.choices + trees.node[node][tree.FIRST]


@kernel
def exponentiate_logits(trees: Tree, logits: Floats, first: int, count: int) -> float:
    """Write the numerators of the softmax of `count` logits to `trees.priors`, and return their sum.

    `trees.logits` gets the logits minus the largest one.
    """
    largest = logits[first]
    for i in range(1, count):
        largest = max(largest, logits[first + i])
    total = 0.0
    for i in range(count):
        trees.logits[i] = logits[first + i] - largest
        trees.priors[i] = math.exp(trees.logits[i])
        total += trees.priors[i]
    return total


@kernel
def insert_sorted(trees: Tree, first: int, end: int, decision: int, score: float) -> None:
    """Insert a choice among the descending ones at first..end-1, after those with an equal score. Overwrites `end`."""
    index = end
    while index > first and trees.choice_scores[index - 1] < score:
        trees.choice_scores[index] = trees.choice_scores[index - 1]
        trees.choice_ids[index] = trees.choice_ids[index - 1]
        index -= 1
    trees.choice_scores[index] = score
    trees.choice_ids[index] = decision


@kernel
def max_future_visits(trees: Tree, slot: int, node: int) -> int:
    """Return an upper bound on the simulations that can still reach a new node below the root."""
    budget = trees.slot[slot][tree.BUDGET]
    if budget - trees.slot[slot][tree.DONE] <= 1:
        return 0
    parent = root_index(trees, slot) + trees.node[node][tree.PARENT]

    # No root decision gets more visits than the schedule's last entry + 1, and no node gets more than its parent.
    parent_visits_left = trees.schedule[slot][budget - 1] - trees.node[parent][tree.VISITS]
    return min(budget - trees.slot[slot][tree.DONE] - 1, parent_visits_left)


@kernel
def keep_top_priors(trees: Tree, slot: int, node: int, ids: Words, start: int, total: float, capacity: int) -> None:
    """Store the choices of a new node that can get at most `capacity` more visits.

    Its legal ids begin at ids[start], and `total` is the result of `exponentiate_logits`.
    """
    count = trees.node[node][tree.COUNT]
    trees.node[node][tree.FIRST] = trees.slot[slot][tree.CHOICES]
    first = first_choice_index(trees, slot, node)

    kept_count = count
    if count <= min(KEPT_SHARE * capacity, trees.kept_max):
        for i in range(count):
            trees.choice_scores[first + i] = max(trees.priors[i] / total, PRIOR_MIN)
            trees.choice_ids[first + i] = ids[start + i]
        prior_sum = 0.0
        for i in range(count):
            prior_sum += trees.choice_scores[first + i]
        trees.rest[node] = prior_sum
        trees.node[node][tree.SORTED] = 0
    else:
        kept_count = min(capacity, trees.kept_max)
        trees.rest[node] = sort_top_priors(trees, first, kept_count, ids, start, total, count)
        trees.node[node][tree.SORTED] = kept_count
    trees.node[node][tree.KEPT] = kept_count
    trees.slot[slot][tree.CHOICES] += kept_count


@kernel
def sort_top_priors(trees: Tree, first: int, capacity: int, ids: Words, start: int, total: float, count: int) -> float:
    """Store the `capacity` most probable of `count` decisions, best first. Return the sum of all priors."""
    for i in range(count):
        trees.priors[i] = max(trees.priors[i] / total, PRIOR_MIN)
    kept_count = 0
    lowest_kept = -1.0
    prior_sum = 0.0
    for i in range(count):
        prior = trees.priors[i]
        prior_sum += prior
        if prior > lowest_kept:
            if kept_count < capacity:
                kept_count += 1
            insert_sorted(trees, first, first + kept_count - 1, ids[start + i], prior)
            if kept_count == capacity:
                lowest_kept = trees.choice_scores[first + capacity - 1]
    return prior_sum


@kernel
def best_unvisited_choice(trees: Tree, slot: int, node: int) -> int:
    """Return the index of the best unexpanded choice, which must exist. Ties go to the lowest id."""
    first = first_choice_index(trees, slot, node)
    front = first + trees.node[node][tree.EXPANDED]
    if trees.node[node][tree.EXPANDED] < trees.node[node][tree.SORTED]:
        return front

    # One step of a selection sort: find the best choice, and swap it to the front.
    best = front
    for i in range(front + 1, first + trees.node[node][tree.KEPT]):
        is_higher = trees.choice_scores[i] > trees.choice_scores[best]
        is_tied = trees.choice_scores[i] == trees.choice_scores[best]
        if is_higher or (is_tied and trees.choice_ids[i] < trees.choice_ids[best]):
            best = i
    score = trees.choice_scores[best]
    decision = trees.choice_ids[best]
    trees.choice_scores[best] = trees.choice_scores[front]
    trees.choice_ids[best] = trees.choice_ids[front]
    trees.choice_scores[front] = score
    trees.choice_ids[front] = decision
    trees.node[node][tree.SORTED] = trees.node[node][tree.EXPANDED] + 1
    return front


@kernel
def sample_gumbel_top_k(trees: Tree, slot: int) -> None:
    """Keep the root decisions with the largest Gumbel noise + logit as the root's choices.

    This is the Gumbel-top-k trick, which samples from the policy without replacement.
    """
    root = root_index(trees, slot)
    count = trees.node[root][tree.COUNT]
    capacity = min(count, trees.slot[slot][tree.CONSIDERED], max(1, trees.slot[slot][tree.BUDGET]))
    first = first_choice_index(trees, slot, root)
    is_noisy = trees.slot[slot][tree.NOISE] == 1

    kept_count = 0
    cutoff_factor = math.inf
    seed = trees.seeds[slot]
    for i in range(count):
        seed = next_random(seed)
        uniform = seed / LEHMER_MODULUS
        # Skip the logarithms if the decision cannot beat the lowest kept score. To beat it, -log(uniform) must be
        # below exp(logit - lowest score), and 1 - uniform is a lower bound of -log(uniform).
        if is_noisy and 1 - uniform > trees.priors[i] * cutoff_factor:
            continue
        noise = -math.log(-math.log(uniform))
        trees.scores[i] = noise if is_noisy else TIE_NOISE * noise
        trees.scores[i] = trees.scores[i] + trees.logits[i]

        if kept_count < capacity:
            kept_count += 1
        elif trees.scores[i] <= trees.choice_scores[first + capacity - 1]:
            continue
        insert_sorted(trees, first, first + kept_count - 1, i, trees.scores[i])
        if kept_count == capacity:
            cutoff_factor = MARGIN * math.exp(-trees.choice_scores[first + capacity - 1])

    trees.seeds[slot] = seed
    trees.node[root][tree.KEPT] = kept_count
    trees.node[root][tree.SORTED] = kept_count
    trees.slot[slot][tree.CHOICES] = kept_count
