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
from ringrift_core.search.kernels.tree_arrays import EVALUATED, EVALUATOR, NODES, WAITING, FloatRows, Floats
from ringrift_core.search.kernels.tree_simulations import append_leaf

PREFETCH_MAX = 8  # positions of a slot in one batch; they lie in spare nodes after those in use
RECENT_NODES = 8


@kernel
def prefetch_child(g: Table, graph: Graph, shared: CrossSlotArrays, parent: int, spare: int) -> int:
    """Put the position after a node's next choice into a spare node; its number of decisions, or 0 if not needed."""
    row = graph.node[parent]
    choice = gr.next_unexpanded_choice(graph, parent)
    if choice <= row[gr.PREFETCHED] or row[gr.WINNER] != at.NONE:
        return 0
    row[gr.PREFETCHED] = choice
    count = play_next_choice(g, graph, shared, parent, graph.states[spare])
    graph.node[spare][gr.HASH] = state_hash(g, graph.states[spare])
    key = cache_key(graph.node[spare][gr.HASH], graph.slot[EVALUATOR])
    return count if find_evaluation(shared.cache, key, count) < 0 else 0


@entry("g graphs shared parameters int longs ids longs longs")
def collect_leaves(
    g: Table, graphs: AllSlotGraphs, shared: CrossSlotArrays, p: PuctParameters, prefetch: int, slots: Words,
    ids: Words, leaves: Words, offsets: Words,
) -> int:  # fmt: skip
    """Run each slot up to its next leaf, and add up to `prefetch` positions for each; return how many there are.

    Writes slot * nodes + node to `leaves`, and the legal ids of position i to ids[offsets[i] : offsets[i + 1]].
    """
    k = 0
    for i in range(len(slots)):
        graph = gr.get_slot_graph(graphs, slots[i])
        run_until_cache_miss(g, graph, shared, p)
        if graph.slot[WAITING] == 0:
            continue
        first = slots[i] * len(graph.node)
        leaf = graph.slot[NODES] - 1
        depth = graph.slot[gr.DEPTH]
        spare = leaf + 1
        for j in range(depth + min(RECENT_NODES, leaf - ROOT)):  # the nodes above the leaf, then the newest ones
            if spare > leaf + prefetch:
                break
            parent = graph.edge[graph.path[j]][gr.PARENT] if j < depth else leaf - 1 - (j - depth)
            count = prefetch_child(g, graph, shared, parent, spare)
            if count > 0:
                append_leaf(first + spare, shared.legal, count, k, ids, leaves, offsets)
                shared.counters[EVALUATED] += 1
                k = k + 1
                spare = spare + 1
        row = graph.node[leaf]
        append_leaf(first + leaf, graph.ids[row[gr.FIRST_CHOICE] :], row[gr.CHOICE_COUNT], k, ids, leaves, offsets)
        k += 1
    return k


@entry("graphs cache parameters longs longs longs floats floats_rows")
def feed_leaves(
    graphs: AllSlotGraphs, cache: EvaluationCache, p: PuctParameters, slots: Words, nodes: Words, offsets: Words,
    logits: Floats, values: FloatRows,
) -> None:  # fmt: skip
    """Apply the evaluations of the collected positions; values are by seat, [k, AGENTS_MAX]."""
    for i in range(len(slots)):
        graph = gr.get_slot_graph(graphs, slots[i])
        if graph.slot[WAITING] == 0:  # another search has begun here
            continue
        key = cache_key(graph.node[nodes[i]][gr.HASH], graph.slot[EVALUATOR])
        store_evaluation(cache, key, logits, offsets[i], offsets[i + 1] - offsets[i], values[i])
        if nodes[i] < graph.slot[NODES]:
            graph.slot[WAITING] = 0
            apply_leaf_evaluation(graph, p, logits[offsets[i] :], values[i])
