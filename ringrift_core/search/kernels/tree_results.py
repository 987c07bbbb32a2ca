"""Reads the results of search version 1 from its root: the decision, the value and the policy target."""

import math

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Words, entry, kernel
from ringrift_core.search.kernels import gumbel_selection as gumbel
from ringrift_core.search.kernels import tree_arrays as tree
from ringrift_core.search.kernels.tree_arrays import FloatRows, Floats, Tree


@kernel
def write_policy_target(trees: Tree, slot: int, targets: Floats, visits: Words) -> float:
    """Write the improved policy of the root to `targets`, and its visits to `visits`.

    Returns the divergence of the policy from the prior in nats.
    """
    root = tree.root_index(trees, slot)
    mixed_value, q_max, q_weight, _ = gumbel.completed_q(trees, root, root)
    agent = trees.node[root][tree.AGENT]
    count = trees.node[root][tree.COUNT]

    # The target is softmax(logit + q_weight * completed Q). The children are sorted by decision, so one pass pairs them
    # with the legal ids.
    unvisited_factor = math.exp(q_weight * (mixed_value - q_max))
    next_child = trees.node[root][tree.CHILD]
    total = 0.0
    for i in range(count):
        if next_child != at.NONE and trees.node[root + next_child][tree.DECISION] == i:
            share = gumbel.improved_policy_weight(trees, root + next_child, agent, q_max, q_weight)
            visits[i] = trees.node[root + next_child][tree.VISITS]
            next_child = trees.node[root + next_child][tree.NEXT]
        else:
            share = trees.root_priors[slot][i] * unvisited_factor
            visits[i] = 0
        targets[i] = share
        total += share

    # Normalise, and sum KL(target || prior).
    surprise = 0.0
    for i in range(count):
        share = targets[i] / total
        targets[i] = share
        if share > 0:
            surprise += share * math.log(share / trees.root_priors[slot][i])
    return surprise


@kernel
def write_root_value(trees: Tree, slot: int, targets: Floats, values: Floats) -> None:
    """Write the root's value by agent: visited decisions weighted by the improved policy, else its evaluation."""
    root = tree.root_index(trees, slot)
    mass = 0.0
    for agent in range(tree.AGENTS_MAX):
        values[agent] = 0.0
    next_child = trees.node[root][tree.CHILD]
    while next_child != at.NONE:
        child = root + next_child
        next_child = trees.node[child][tree.NEXT]
        share = targets[trees.node[child][tree.DECISION]]
        mass += share
        for agent in range(tree.AGENTS_MAX):
            values[agent] += share * gumbel.q_value(trees, child, agent)
    for agent in range(tree.AGENTS_MAX):
        values[agent] = values[agent] / mass if mass > 0 else trees.stat[root][tree.VALUE + agent]


@kernel
def count_distinct_positions(trees: Tree, slot: int) -> int:
    """Count the different state hashes in a tree, with a hash table that holds each node's number + 1."""
    root = tree.root_index(trees, slot)
    table = trees.table[slot]
    size = 2 * trees.slot[slot][tree.NODES]
    for i in range(size):
        table[i] = 0

    distinct = 0
    for node in range(trees.slot[slot][tree.NODES]):
        i = trees.keys[root + node] % size
        while table[i] != 0 and trees.keys[root + table[i] - 1] != trees.keys[root + node]:
            i = (i + 1) % size
        distinct += int(table[i] == 0)
        table[i] = node + 1
    return distinct


@kernel
def read_tree_result(
    trees: Tree, slot: int, target: Floats, visits: Words, values: Floats
) -> tuple[float, int, int, int]:
    """Write a finished root's target, visits and values. Return its surprise, best id, drawn id and distinct nodes."""
    surprise = write_policy_target(trees, slot, target, visits)
    write_root_value(trees, slot, target, values)
    best = trees.root_ids[slot][gumbel.select_final_action(trees, slot)]
    drawn = trees.root_ids[slot][gumbel.sample_root_action(trees, slot, target)]
    return surprise, best, drawn, count_distinct_positions(trees, slot)


@entry("tree longs longs floats longs floats_rows floats longs longs longs")
def read_roots(
    trees: Tree,
    slots: Words,
    offsets: Words,
    targets: Floats,
    visits: Words,
    values: FloatRows,
    surprise: Floats,
    best: Words,
    drawn: Words,
    distinct: Words,
) -> None:
    """Write the fields of `RootResults` for finished slots. Targets and visits of slots[i] begin at offsets[i]."""
    for i in range(len(slots)):
        result = read_tree_result(trees, slots[i], targets[offsets[i] :], visits[offsets[i] :], values[i])
        surprise[i], best[i], drawn[i], distinct[i] = result
