"""Which decisions of an evaluated node can be followed: the most probable ones, at the root after Gumbel noise.

The selection looks at the visited decisions of a node and its next choice, not at all that are legal. A simulation
visits at most one new decision of a node. So a node with many decisions keeps as many as simulations can still come to
it; others keep all, and look for the best one when they need it.
"""

import math

from ringrift_core.game.rules.jit import Words, kernel
from ringrift_core.game.rules.playout import LEHMER_MODULUS, next_random
from ringrift_core.search.kernels import tree_arrays as tree
from ringrift_core.search.kernels.tree_arrays import Floats, Tree, root_index

PRIOR_MIN = 1e-9  # keeps the weighted mean of visited decisions defined where the evaluator gives one no chance
KEPT_SHARE = 16  # a node below the root keeps all its decisions up to this many for each simulation that can come
TIE_NOISE = 1e-6  # without noise only equal decisions are told apart, not always in favour of the lowest id
MARGIN = 1.00001  # for rounding, where a bound spares the noise


@kernel
def first_choice_index(t: Tree, slot: int, node: int) -> int:
    """Index of a node's first choice."""
    return slot * t.choices + t.node[node][tree.FIRST]


@kernel
def exponentiate_logits(t: Tree, logits: Floats, first: int, count: int) -> float:
    """Write `count` logits minus the largest one, and their exponentials; return the sum of these."""
    largest = logits[first]
    for i in range(1, count):
        largest = max(largest, logits[first + i])
    total = 0.0
    for i in range(count):
        t.logits[i] = logits[first + i] - largest
        t.priors[i] = math.exp(t.logits[i])
        total += t.priors[i]
    return total


@kernel
def insert_sorted(t: Tree, first: int, end: int, decision: int, score: float) -> None:
    """Put a choice among the sorted ones at first..end-1, whose last one moves to `end`; equal ones stay before it."""
    k = end
    while k > first and t.choice_scores[k - 1] < score:
        t.choice_scores[k] = t.choice_scores[k - 1]
        t.choice_ids[k] = t.choice_ids[k - 1]
        k -= 1
    t.choice_scores[k] = score
    t.choice_ids[k] = decision


@kernel
def max_future_visits(t: Tree, slot: int, node: int) -> int:
    """How many simulations may still come to a new node below the root: an upper bound.

    The schedule ends with the visits that a decision of the root has before its last one, and a node has no more than
    its parent.
    """
    budget = t.slot[slot][tree.BUDGET]
    if budget - t.slot[slot][tree.DONE] <= 1:
        return 0
    parent = root_index(t, slot) + t.node[node][tree.PARENT]
    return min(budget - t.slot[slot][tree.DONE] - 1, t.schedule[slot][budget - 1] - t.node[parent][tree.VISITS])


@kernel
def keep_top_priors(t: Tree, slot: int, node: int, ids: Words, start: int, total: float, capacity: int) -> None:
    """Keep the choices of a new node with the legal ids ids[start:], for `capacity` simulations: all or the best."""
    count = t.node[node][tree.COUNT]
    t.node[node][tree.FIRST] = t.slot[slot][tree.CHOICES]
    first = first_choice_index(t, slot, node)
    kept = count
    if count <= min(KEPT_SHARE * capacity, t.kept_max):
        for i in range(count):
            t.choice_scores[first + i] = max(t.priors[i] / total, PRIOR_MIN)
            t.choice_ids[first + i] = ids[start + i]
        rest = 0.0
        for i in range(count):
            rest += t.choice_scores[first + i]
        t.rest[node] = rest
        t.node[node][tree.SORTED] = 0
    else:
        kept = min(capacity, t.kept_max)
        t.rest[node] = sort_top_priors(t, first, kept, ids, start, total, count)
        t.node[node][tree.SORTED] = kept
    t.node[node][tree.KEPT] = kept
    t.slot[slot][tree.CHOICES] += kept


@kernel
def sort_top_priors(t: Tree, first: int, capacity: int, ids: Words, start: int, total: float, count: int) -> float:
    """Write the `capacity` best of `count` decisions in `t.priors`, best first; return the sum of all priors."""
    for i in range(count):
        t.priors[i] = max(t.priors[i] / total, PRIOR_MIN)
    kept = 0
    lowest = -1.0
    rest = 0.0
    for i in range(count):
        prior = t.priors[i]
        rest += prior
        if prior > lowest:
            if kept < capacity:
                kept += 1
            insert_sorted(t, first, first + kept - 1, ids[start + i], prior)
            if kept == capacity:
                lowest = t.choice_scores[first + capacity - 1]
    return rest


@kernel
def best_unvisited_choice(t: Tree, slot: int, node: int) -> int:
    """Index of the best choice without a node, the one with the lowest id of equal ones. There must be one."""
    first = first_choice_index(t, slot, node)
    place = first + t.node[node][tree.EXPANDED]
    if t.node[node][tree.EXPANDED] < t.node[node][tree.SORTED]:
        return place
    best = place
    for i in range(place + 1, first + t.node[node][tree.KEPT]):
        higher = t.choice_scores[i] > t.choice_scores[best]
        if higher or (t.choice_scores[i] == t.choice_scores[best] and t.choice_ids[i] < t.choice_ids[best]):
            best = i
    score = t.choice_scores[best]
    decision = t.choice_ids[best]
    t.choice_scores[best] = t.choice_scores[place]
    t.choice_ids[best] = t.choice_ids[place]
    t.choice_scores[place] = score
    t.choice_ids[place] = decision
    t.node[node][tree.SORTED] = t.node[node][tree.EXPANDED] + 1
    return place


@kernel
def sample_gumbel_top_k(t: Tree, slot: int) -> None:
    """Draw the noise of a new root and keep its choices, those with the largest noise + logit."""
    root = root_index(t, slot)
    count = t.node[root][tree.COUNT]
    capacity = min(count, t.slot[slot][tree.CONSIDERED], max(1, t.slot[slot][tree.BUDGET]))
    first = first_choice_index(t, slot, root)
    noisy = t.slot[slot][tree.NOISE] == 1
    kept = 0
    needed = math.inf
    seed = t.seeds[slot]
    for i in range(count):
        seed = next_random(seed)
        share = seed / LEHMER_MODULUS
        # noise + logit > lowest means -log(share) < exp(logit - lowest), and 1 - share is less than the left side
        if noisy and 1 - share > t.priors[i] * needed:
            continue
        noise = -math.log(-math.log(share))
        t.scores[i] = noise if noisy else TIE_NOISE * noise
        t.scores[i] = t.scores[i] + t.logits[i]
        if kept < capacity:
            kept += 1
        elif t.scores[i] <= t.choice_scores[first + capacity - 1]:
            continue
        insert_sorted(t, first, first + kept - 1, i, t.scores[i])
        if kept == capacity:
            needed = MARGIN * math.exp(-t.choice_scores[first + capacity - 1])
    t.seeds[slot] = seed
    t.node[root][tree.KEPT] = kept
    t.node[root][tree.SORTED] = kept
    t.slot[slot][tree.CHOICES] = kept
