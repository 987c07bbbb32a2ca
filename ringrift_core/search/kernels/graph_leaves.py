"""Collects the leaves of many graphs into a batch, and applies their evaluations.

A PUCT search has one leaf at a time. To need fewer batches it can *prefetch*: add positions that it is likely to reach
soon, whose evaluations only go to the cache. That changes no result.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.hashing import state_hash
from ringrift_core.game.rules.jit import Table, Words, entry, kernel
from ringrift_core.search.kernels import graph_arrays as gr
from ringrift_core.search.kernels.evaluation_cache import EvaluationCache, cache_key, find_evaluation, store_evaluation
from ringrift_core.search.kernels.graph_arrays import ROOT, AllSlotGraphs, Graph, PuctParameters
from ringrift_core.search.kernels.graph_proofs import CrossSlotArrays
from ringrift_core.search.kernels.graph_simulations import apply_leaf_evaluation, play_next_choice, run_until_cache_miss
from ringrift_core.search.kernels.tree_arrays import EVALUATED, EVALUATOR, NODES, UNLIMITED, WAITING, FloatRows, Floats
from ringrift_core.search.kernels.tree_simulations import append_leaf

PREFETCH_MAX = 8  # most prefetched positions per slot and batch; they lie in spare nodes after those in use
RECENT_NODES = 8  # how many of the newest nodes are candidates for prefetching


@kernel
def prefetch_child(geometry: Table, graph: Graph, shared: CrossSlotArrays, parent: int, spare: int) -> int:
    """Write the position after a node's next choice into the node `spare`, and return its number of decisions.

    Returns 0 if there is nothing to evaluate, for example because the position is cached or was prefetched before.
    """
    row = graph.node[parent]
    choice = gr.next_unexpanded_choice(graph, parent)
    if choice <= row[gr.PREFETCHED] or row[gr.WINNER] != at.NONE:
        return 0

    row[gr.PREFETCHED] = choice
    count = play_next_choice(geometry, graph, shared, parent, graph.states[spare])
    graph.node[spare][gr.HASH] = state_hash(geometry, graph.states[spare])
    key = cache_key(graph.node[spare][gr.HASH], graph.slot[EVALUATOR])
    return count if find_evaluation(shared.cache, key, count) < 0 else 0


@entry("g graphs shared parameters int longs ids longs longs")
def collect_leaves(
    geometry: Table,
    graphs: AllSlotGraphs,
    shared: CrossSlotArrays,
    params: PuctParameters,
    prefetch: int,
    slots: Words,
    ids: Words,
    leaves: Words,
    offsets: Words,
) -> int:
    """Run each slot up to its next leaf, and add up to `prefetch` positions for each; return how many there are.

    Writes slot * nodes + node to `leaves`, and the legal ids of position i to ids[offsets[i] : offsets[i + 1]].
    """
    batch_size = 0
    for i in range(len(slots)):
        graph = gr.get_slot_graph(graphs, slots[i])
        run_until_cache_miss(geometry, graph, shared, params, UNLIMITED)
        if graph.slot[WAITING] == 0:
            continue

        # Prefetch children of the nodes above the leaf, then of the newest nodes.
        first_node = slots[i] * len(graph.node)
        leaf = graph.slot[NODES] - 1
        depth = graph.slot[gr.DEPTH]
        spare = leaf + 1
        for j in range(depth + min(RECENT_NODES, leaf - ROOT)):
            if spare > leaf + prefetch:
                break
            parent = graph.edge[graph.path[j]][gr.PARENT] if j < depth else leaf - 1 - (j - depth)
            count = prefetch_child(geometry, graph, shared, parent, spare)
            if count > 0:
                append_leaf(first_node + spare, shared.legal, count, batch_size, ids, leaves, offsets)
                shared.counters[EVALUATED] += 1
                batch_size += 1
                spare += 1

        # The leaf comes last, because `feed_leaves` ignores a slot once its leaf has been applied.
        row = graph.node[leaf]
        legal = graph.ids[row[gr.FIRST_CHOICE] :]
        append_leaf(first_node + leaf, legal, row[gr.CHOICE_COUNT], batch_size, ids, leaves, offsets)
        batch_size += 1
    return batch_size


@kernel
def feed_graph_node(
    graph: Graph, cache: EvaluationCache, params: PuctParameters, node: int, logits: Floats, values: Floats
) -> None:
    """Cache the evaluation of a node, and apply it if that is the waiting leaf and not a prefetched position."""
    key = cache_key(graph.node[node][gr.HASH], graph.slot[EVALUATOR])
    store_evaluation(cache, key, logits, 0, len(logits), values)
    if node < graph.slot[NODES]:
        graph.slot[WAITING] = 0
        apply_leaf_evaluation(graph, params, logits, values)


@entry("graphs cache parameters longs longs longs floats floats_rows")
def feed_leaves(
    graphs: AllSlotGraphs,
    cache: EvaluationCache,
    params: PuctParameters,
    slots: Words,
    nodes: Words,
    offsets: Words,
    logits: Floats,
    values: FloatRows,
) -> None:
    """Apply the evaluations of the collected positions; values are by seat, [k, AGENTS_MAX]."""
    for i in range(len(slots)):
        graph = gr.get_slot_graph(graphs, slots[i])
        if graph.slot[WAITING] == 0:  # another search has begun here
            continue
        feed_graph_node(graph, cache, params, nodes[i], logits[offsets[i] : offsets[i + 1]], values[i])
