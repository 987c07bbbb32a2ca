"""Entry points of search version 1: simulate until positions need an evaluation, and apply evaluations.

Every call takes the slots it applies to [k]. One thread per tree; several trees may run in several threads.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.decisions import apply_action, list_legal, play_forced_decisions
from ringrift_core.game.rules.jit import Rows, Table, Words, entry, kernel
from ringrift_core.search.kernels import gumbel_selection as gumbel
from ringrift_core.search.kernels import tree_arrays as tree
from ringrift_core.search.kernels import tree_candidates
from ringrift_core.search.kernels.evaluation_cache import cache_key, find_evaluation, logits_offset, store_evaluation
from ringrift_core.search.kernels.tree_arrays import FloatRows, Floats, Tree


@kernel
def apply_evaluation(
    trees: Tree, slot: int, node: int, ids: Words, start: int, logits: Floats, first: int, values: Floats
) -> None:
    """Store a node's evaluation. Its legal ids begin at ids[start], their logits at logits[first]."""
    tree.set_node_value(trees, node, values)
    if node == tree.root_index(trees, slot):
        gumbel.expand_root(trees, slot, logits, first)
        return
    capacity = tree_candidates.max_future_visits(trees, slot, node)
    if capacity > 0:
        total = tree_candidates.exponentiate_logits(trees, logits, first, trees.node[node][tree.COUNT])
        tree_candidates.keep_top_priors(trees, slot, node, ids, start, total, capacity)


@kernel
def evaluate_from_cache(trees: Tree, slot: int, node: int, ids: Words) -> bool:
    """Give a new node, whose legal ids are in `ids`, the evaluation from the cache; False if it is not cached."""
    key = cache_key(trees.keys[node], trees.slot[slot][tree.EVALUATOR])
    cache_entry = find_evaluation(trees.cache, key, trees.node[node][tree.COUNT])
    if cache_entry < 0:
        return False
    first_logit = logits_offset(trees.cache, cache_entry)
    apply_evaluation(trees, slot, node, ids, 0, trees.cache.logits, first_logit, trees.cache.values[cache_entry])
    trees.counters[tree.CACHED] += 1
    return True


@kernel
def create_root(geometry: Table, trees: Tree, slot: int, scratch: Words, out: Words) -> bool:
    """Make the root; return whether its evaluation was cached."""
    root = tree.root_index(trees, slot)
    count = list_legal(geometry, trees.states[root], scratch, out)
    tree.add_node(geometry, trees, slot, root, count)
    for i in range(count):
        trees.root_ids[slot][i] = out[i]
    return evaluate_from_cache(trees, slot, root, out)


@kernel
def descend_tree(trees: Tree, slot: int) -> int:
    """Follow the selection from the root to the end of a game, or to a node whose next choice is to be tried."""
    node = tree.root_index(trees, slot)
    child = gumbel.select_root_child(trees, slot)
    if child != at.NONE:
        trees.node[child][tree.STARTED] += 1
    while child != at.NONE:
        node = child
        if trees.node[node][tree.COUNT] == 0:
            return node
        child = gumbel.select_interior_child(trees, slot, node)
    return node


@kernel
def expand_child(geometry: Table, trees: Tree, slot: int, parent: int, scratch: Words, out: Words) -> int:
    """Create and return the child for the next choice of `parent`. Its legal ids are left in `out`."""
    root = tree.root_index(trees, slot)
    node = root + trees.slot[slot][tree.NODES]
    choice = tree_candidates.best_unvisited_choice(trees, slot, parent)
    decision = trees.choice_ids[choice]
    action = decision
    if parent == root:  # the root's choices are indices into `root_ids`
        action = trees.root_ids[slot][decision]
        trees.stat[node][tree.PRIOR] = trees.root_priors[slot][decision]
        trees.stat[node][tree.GUMBEL_LOGIT] = trees.choice_scores[choice]
    else:
        trees.stat[node][tree.PRIOR] = trees.choice_scores[choice]
        trees.rest[parent] -= trees.choice_scores[choice]

    state = trees.states[node]
    parent_state = trees.states[parent]
    for i in range(len(state)):
        state[i] = parent_state[i]
    apply_action(geometry, state, scratch, out, action)
    count = play_forced_decisions(geometry, state, scratch, out)
    tree.add_node(geometry, trees, slot, node, count)
    tree.link_child(trees, root, parent, node, decision)
    return node


@kernel
def can_simulate(trees: Tree, slot: int) -> bool:
    """Whether the budget has another simulation, and that simulation does not depend on a waiting leaf.

    Simulations with the same entry in the schedule follow different decisions of the root, so they are independent.
    """
    waiting = trees.slot[slot][tree.WAITING]
    started = tree.simulations_started(trees, slot)
    if started >= trees.slot[slot][tree.BUDGET] or waiting >= trees.leaves_max:
        return False
    if waiting == 0:
        return True
    return trees.slot[slot][tree.NODES] > 1 and trees.schedule[slot][started] == trees.schedule[slot][started - 1]


@kernel
def run_to_leaf(geometry: Table, trees: Tree, slot: int, scratch: Words, out: Words, steps: int) -> int:
    """Simulate until a node needs an evaluation, `steps` times at most.

    Returns that node with its legal ids in `out`, or NONE.
    """
    if trees.slot[slot][tree.NODES] == 0 and not create_root(geometry, trees, slot, scratch, out):
        return tree.root_index(trees, slot)

    while steps > 0 and can_simulate(trees, slot):
        steps -= 1
        node = descend_tree(trees, slot)
        if trees.node[node][tree.COUNT] > 0:
            node = expand_child(geometry, trees, slot, node, scratch, out)
            if trees.node[node][tree.COUNT] == 0:
                tree.set_terminal_value(trees, node)
            elif not evaluate_from_cache(trees, slot, node, out):
                return node
        # The game has ended or the evaluation was cached, so this simulation can finish at once.
        if trees.node[node][tree.COUNT] == 0:
            trees.counters[tree.TERMINAL] += 1
        tree.back_up_value(trees, slot, node)
    return at.NONE


@kernel
def mark_leaf_waiting(trees: Tree, slot: int, leaf: int) -> None:
    """Count a leaf that goes to the evaluator."""
    trees.slot[slot][tree.WAITING] += 1
    trees.counters[tree.EVALUATED] += 1
    if trees.node[leaf][tree.COUNT] < 2:
        trees.counters[tree.FORCED] += 1


@kernel
def append_leaf(
    leaf: int, legal: Words, count: int, batch_size: int, ids: Words, leaves: Words, offsets: Words
) -> None:
    """Append a leaf and its `count` legal ids to a batch that has `batch_size` leaves so far."""
    leaves[batch_size] = leaf
    first = offsets[batch_size]
    for j in range(count):
        ids[first + j] = legal[j]
    offsets[batch_size + 1] = first + count


@entry("g states states ids longs")
def count_legal_decisions(geometry: Table, states: Rows, scratch: Rows, out: Words, counts: Words) -> int:
    """Write the number of legal decisions of each state, and return the smallest number, capped at 2."""
    fewest = 2
    for i in range(len(states)):
        counts[i] = list_legal(geometry, states[i], scratch[0], out)
        fewest = min(fewest, counts[i])
    return fewest


@entry("g tree longs states ids ids longs longs")
def collect(
    geometry: Table, trees: Tree, slots: Words, scratch: Rows, out: Words, ids: Words, leaves: Words, offsets: Words
) -> int:
    """Run each slot up to its next leaves; return how many there are.

    Writes their rows to `leaves` and their legal ids to `ids`, those of leaf i at offsets[i] .. offsets[i + 1].
    """
    batch_size = 0
    for i in range(len(slots)):
        slot = slots[i]
        # Leaves that an earlier call collected and that are still waiting go into the batch again.
        if trees.slot[slot][tree.WAITING] > 0:
            root = tree.root_index(trees, slot)
            last = root + trees.slot[slot][tree.NODES] - 1
            for node in range(min(root + 1, last), last + 1):  # the root waits only while it is the only node
                if trees.node[node][tree.VISITS] == 0:
                    count = list_legal(geometry, trees.states[node], scratch[0], out)
                    append_leaf(node, out, count, batch_size, ids, leaves, offsets)
                    batch_size += 1

        while trees.slot[slot][tree.WAITING] < trees.leaves_max:
            leaf = run_to_leaf(geometry, trees, slot, scratch[0], out, tree.UNLIMITED)
            if leaf == at.NONE:
                break
            mark_leaf_waiting(trees, slot, leaf)
            append_leaf(leaf, out, trees.node[leaf][tree.COUNT], batch_size, ids, leaves, offsets)
            batch_size += 1
    return batch_size


@entry("tree longs ids")
def gather_root_ids(trees: Tree, slots: Words, ids: Words) -> None:
    """Write the legal ids of the roots of the given slots one after the other."""
    id_count = 0
    for i in range(len(slots)):
        for j in range(trees.node[tree.root_index(trees, slots[i])][tree.COUNT]):
            ids[id_count] = trees.root_ids[slots[i]][j]
            id_count += 1


@kernel
def feed_tree_leaf(trees: Tree, slot: int, leaf: int, ids: Words, logits: Floats, first: int, values: Floats) -> None:
    """Apply and cache the evaluation of a waiting leaf, whose legal ids and logits begin at index `first`."""
    apply_evaluation(trees, slot, leaf, ids, first, logits, first, values)
    key = cache_key(trees.keys[leaf], trees.slot[slot][tree.EVALUATOR])
    store_evaluation(trees.cache, key, logits, first, trees.node[leaf][tree.COUNT], values)
    if leaf != tree.root_index(trees, slot):  # the root's evaluation is not a simulation
        tree.back_up_value(trees, slot, leaf)
    trees.slot[slot][tree.WAITING] -= 1


@entry("tree longs longs longs ids floats floats_rows")
def feed(
    trees: Tree, slots: Words, nodes: Words, offsets: Words, ids: Words, logits: Floats, values: FloatRows
) -> None:
    """Apply the evaluations of leaves, given by slot and distance from its root.

    Logits are in the order of `ids`, values by seat [k, AGENTS_MAX].
    """
    for i in range(len(slots)):
        slot = slots[i]
        if trees.slot[slot][tree.WAITING] == 0:  # another search has begun here
            continue
        feed_tree_leaf(trees, slot, tree.root_index(trees, slot) + nodes[i], ids, logits, offsets[i], values[i])
