"""Entry points of search version 1: simulate until positions need an evaluation, apply evaluations, read results.

Every call takes the slots it applies to [k]. One thread per tree; several trees may run in several threads.
"""

import math

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.decisions import apply_action, list_legal, play_forced_decisions
from ringrift_core.game.rules.jit import Rows, Table, Words, entry, kernel
from ringrift_core.search.kernels import gumbel_selection as gumbel
from ringrift_core.search.kernels import tree_arrays as tree
from ringrift_core.search.kernels import tree_candidates as top_k
from ringrift_core.search.kernels.evaluation_cache import cache_key, find_evaluation, logits_offset, store_evaluation
from ringrift_core.search.kernels.tree_arrays import FloatRows, Floats, Tree


@kernel
def apply_evaluation(
    t: Tree, slot: int, node: int, ids: Words, start: int, logits: Floats, first: int, values: Floats
) -> None:
    """Give a node its evaluation: logits[first:] of its legal ids ids[start:], values by seat."""
    tree.set_node_value(t, node, values)
    if node == tree.root_index(t, slot):
        gumbel.expand_root(t, slot, logits, first)
        return
    capacity = top_k.max_future_visits(t, slot, node)
    if capacity > 0:
        total = top_k.exponentiate_logits(t, logits, first, t.node[node][tree.COUNT])
        top_k.keep_top_priors(t, slot, node, ids, start, total, capacity)


@kernel
def evaluate_from_cache(t: Tree, slot: int, node: int, ids: Words) -> bool:
    """Give a new node, whose legal ids are in `ids`, the evaluation from the cache; False if it is not cached."""
    found = find_evaluation(t.cache, cache_key(t.keys[node], t.slot[slot][tree.EVALUATOR]), t.node[node][tree.COUNT])
    if found < 0:
        return False
    apply_evaluation(t, slot, node, ids, 0, t.cache.logits, logits_offset(t.cache, found), t.cache.values[found])
    t.counters[tree.CACHED] += 1
    return True


@kernel
def create_root(g: Table, t: Tree, slot: int, w: Words, out: Words) -> bool:
    """Make the root; return whether its evaluation was cached."""
    root = tree.root_index(t, slot)
    count = list_legal(g, t.states[root], w, out)
    tree.add_node(g, t, slot, root, count)
    for i in range(count):
        t.root_ids[slot][i] = out[i]
    return evaluate_from_cache(t, slot, root, out)


@kernel
def descend_tree(t: Tree, slot: int) -> int:
    """Follow the selection from the root to the end of a game, or to a node whose next choice is to be tried."""
    node = tree.root_index(t, slot)
    child = gumbel.select_root_child(t, slot)
    if child != at.NONE:
        t.node[child][tree.STARTED] += 1
    while child != at.NONE:
        node = child
        if t.node[node][tree.COUNT] == 0:
            return node
        child = gumbel.select_interior_child(t, slot, node)
    return node


@kernel
def expand_child(g: Table, t: Tree, slot: int, parent: int, w: Words, out: Words) -> int:
    """The node that the next choice of `parent` leads to; leaves its legal ids in `out`."""
    root = tree.root_index(t, slot)
    node = root + t.slot[slot][tree.NODES]
    choice = top_k.best_unvisited_choice(t, slot, parent)
    decision = t.choice_ids[choice]
    action = decision
    if parent == root:
        action = t.root_ids[slot][decision]
        t.stat[node][tree.PRIOR] = t.root_priors[slot][decision]
        t.stat[node][tree.GUMBEL_LOGIT] = t.choice_scores[choice]
    else:
        t.stat[node][tree.PRIOR] = t.choice_scores[choice]
        t.rest[parent] -= t.choice_scores[choice]
    s = t.states[node]
    before = t.states[parent]
    for i in range(len(s)):
        s[i] = before[i]
    apply_action(g, s, w, out, action)
    tree.add_node(g, t, slot, node, play_forced_decisions(g, s, w, out))
    tree.link_child(t, root, parent, node, decision)
    return node


@kernel
def can_simulate(t: Tree, slot: int) -> bool:
    """Whether the budget has another simulation, and that simulation does not depend on a waiting leaf.

    Simulations with the same entry in the schedule follow different decisions of the root, so they are independent.
    """
    waiting = t.slot[slot][tree.WAITING]
    started = tree.simulations_started(t, slot)
    if started >= t.slot[slot][tree.BUDGET] or waiting >= t.leaves_max:
        return False
    if waiting == 0:
        return True
    return t.slot[slot][tree.NODES] > 1 and t.schedule[slot][started] == t.schedule[slot][started - 1]


@kernel
def run_to_leaf(g: Table, t: Tree, slot: int, w: Words, out: Words) -> int:
    """Simulate until a node needs an evaluation; return it with its legal ids in `out`, or NONE."""
    if t.slot[slot][tree.NODES] == 0 and not create_root(g, t, slot, w, out):
        return tree.root_index(t, slot)
    while can_simulate(t, slot):
        node = descend_tree(t, slot)
        if t.node[node][tree.COUNT] > 0:
            node = expand_child(g, t, slot, node, w, out)
            if t.node[node][tree.COUNT] == 0:
                tree.set_terminal_value(t, node)
            elif not evaluate_from_cache(t, slot, node, out):
                return node
        if t.node[node][tree.COUNT] == 0:
            t.counters[tree.TERMINAL] += 1
        tree.back_up_value(t, slot, node)
    return at.NONE


@kernel
def append_leaf(leaf: int, legal: Words, count: int, k: int, ids: Words, leaves: Words, offsets: Words) -> None:
    """Write a leaf and its `count` legal ids as number `k` of a batch."""
    leaves[k] = leaf
    first = offsets[k]
    for j in range(count):
        ids[first + j] = legal[j]
    offsets[k + 1] = first + count


@entry("g states states ids longs")
def count_legal_decisions(g: Table, states: Rows, w: Rows, out: Words, counts: Words) -> int:
    """Write the number of legal decisions of each state; return the smallest, 2 where all have that many or more."""
    least = 2
    for i in range(len(states)):
        counts[i] = list_legal(g, states[i], w[0], out)
        least = min(least, counts[i])
    return least


@entry("g tree longs states ids ids longs longs")
def collect(g: Table, t: Tree, slots: Words, w: Rows, out: Words, ids: Words, leaves: Words, offsets: Words) -> int:
    """Run each slot up to its next leaves; return how many there are.

    Writes their rows to `leaves` and their legal ids to `ids`, those of leaf i at offsets[i] .. offsets[i + 1].
    """
    k = 0
    for i in range(len(slots)):
        slot = slots[i]
        if t.slot[slot][tree.WAITING] > 0:  # collected before; these leaves are counted already
            root = tree.root_index(t, slot)
            last = root + t.slot[slot][tree.NODES] - 1
            for node in range(min(root + 1, last), last + 1):  # the root waits only while it is the only node
                if t.node[node][tree.VISITS] == 0:
                    append_leaf(node, out, list_legal(g, t.states[node], w[0], out), k, ids, leaves, offsets)
                    k += 1
        while t.slot[slot][tree.WAITING] < t.leaves_max:
            leaf = run_to_leaf(g, t, slot, w[0], out)
            if leaf == at.NONE:
                break
            t.slot[slot][tree.WAITING] += 1
            t.counters[tree.EVALUATED] += 1
            if t.node[leaf][tree.COUNT] < 2:
                t.counters[tree.FORCED] += 1
            append_leaf(leaf, out, t.node[leaf][tree.COUNT], k, ids, leaves, offsets)
            k += 1
    return k


@entry("tree longs ids")
def gather_root_ids(t: Tree, slots: Words, ids: Words) -> None:
    """Write the legal ids of the roots of the given slots one after the other."""
    k = 0
    for i in range(len(slots)):
        for j in range(t.node[tree.root_index(t, slots[i])][tree.COUNT]):
            ids[k] = t.root_ids[slots[i]][j]
            k += 1


@entry("tree longs longs longs ids floats floats_rows")
def feed(t: Tree, slots: Words, nodes: Words, offsets: Words, ids: Words, logits: Floats, values: FloatRows) -> None:
    """Apply the evaluations of leaves, given by slot and distance from its root.

    Logits are in the order of `ids`, values by seat [k, AGENTS_MAX].
    """
    for i in range(len(slots)):
        slot = slots[i]
        if t.slot[slot][tree.WAITING] == 0:  # another search has begun here
            continue
        leaf = tree.root_index(t, slot) + nodes[i]
        first = offsets[i]
        apply_evaluation(t, slot, leaf, ids, first, logits, first, values[i])
        key = cache_key(t.keys[leaf], t.slot[slot][tree.EVALUATOR])
        store_evaluation(t.cache, key, logits, first, t.node[leaf][tree.COUNT], values[i])
        if nodes[i] > 0:
            tree.back_up_value(t, slot, leaf)
        t.slot[slot][tree.WAITING] -= 1


@kernel
def write_policy_target(t: Tree, slot: int, targets: Floats, visits: Words, first: int) -> float:
    """Write the improved policy of the root to targets[first:] and visits to visits[first:].

    Returns the divergence of the policy from the prior in nats.
    """
    root = tree.root_index(t, slot)
    mixed, best, weight, _ = gumbel.completed_q(t, root, root)
    agent = t.node[root][tree.AGENT]
    count = t.node[root][tree.COUNT]
    unseen = math.exp(weight * (mixed - best))
    after = t.node[root][tree.CHILD]
    total = 0.0
    for i in range(count):
        if after != at.NONE and t.node[root + after][tree.DECISION] == i:
            share = gumbel.improved_policy_weight(t, root + after, agent, best, weight)
            visits[first + i] = t.node[root + after][tree.VISITS]
            after = t.node[root + after][tree.NEXT]
        else:
            share = t.root_priors[slot][i] * unseen
            visits[first + i] = 0
        targets[first + i] = share
        total += share
    surprise = 0.0
    for i in range(count):
        share = targets[first + i] / total
        targets[first + i] = share
        if share > 0:
            surprise += share * math.log(share / t.root_priors[slot][i])
    return surprise


@kernel
def write_root_value(t: Tree, slot: int, targets: Floats, first: int, values: Floats) -> None:
    """Write the root's value by agent: visited decisions weighted by the improved policy, else its evaluation."""
    root = tree.root_index(t, slot)
    mass = 0.0
    for agent in range(tree.AGENTS_MAX):
        values[agent] = 0.0
    after = t.node[root][tree.CHILD]
    while after != at.NONE:
        child = root + after
        after = t.node[child][tree.NEXT]
        share = targets[first + t.node[child][tree.DECISION]]
        mass += share
        for agent in range(tree.AGENTS_MAX):
            values[agent] += share * gumbel.q_value(t, child, agent)
    for agent in range(tree.AGENTS_MAX):
        values[agent] = values[agent] / mass if mass > 0 else t.stat[root][tree.VALUE + agent]


@entry("tree longs longs floats longs floats_rows floats longs longs")
def read_roots(
    t: Tree,
    slots: Words,
    offsets: Words,
    targets: Floats,
    visits: Words,
    values: FloatRows,
    surprise: Floats,
    best: Words,
    drawn: Words,
) -> None:
    """Results of finished slots: targets and visits from offsets[i] on, values by agent, best and drawn decisions."""
    for i in range(len(slots)):
        slot = slots[i]
        surprise[i] = write_policy_target(t, slot, targets, visits, offsets[i])
        write_root_value(t, slot, targets, offsets[i], values[i])
        best[i] = t.root_ids[slot][gumbel.select_final_action(t, slot)]
        drawn[i] = t.root_ids[slot][gumbel.sample_root_action(t, slot, targets, offsets[i])]
