"""Runs the simulations of search version 2 up to the positions that need an evaluation.

A descent ends at a new edge or a proven result, and costs a simulation only if it adds a node. Before a search ends it
*verifies* its choice: it follows the best line to the end of the turn, and solves the next player's turn thoroughly.
"""

import math

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.decisions import apply_action, play_forced_decisions
from ringrift_core.game.rules.hashing import state_hash
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.playout import LEHMER_MODULUS, next_random
from ringrift_core.search.kernels import graph_arrays as gr
from ringrift_core.search.kernels import graph_proofs as proving
from ringrift_core.search.kernels import puct_formulas as puct
from ringrift_core.search.kernels import tree_arrays
from ringrift_core.search.kernels.evaluation_cache import cache_key, find_evaluation, logits_offset
from ringrift_core.search.kernels.graph_arrays import ROOT, Graph, PuctParameters
from ringrift_core.search.kernels.graph_proofs import CrossSlotArrays, try_prove_node_win
from ringrift_core.search.kernels.tree_arrays import BUDGET, CHOICES, NODES, Floats

EXCLUDED_LOGIT = -1e9  # of a root decision that must not be chosen
LOGIT_MIN = -20.0  # below the largest one; every decision keeps a positive prior
TIE_NOISE = 1e-4  # without noise only equal decisions are told apart, not always in favour of the lowest id


@kernel
def softmax(logits: Floats, priors: Floats, temperature: float) -> None:
    """Write the probabilities of logits; both may be the same array."""
    largest = logits[0]
    for i in range(len(priors)):
        largest = max(largest, logits[i])
    scale = 1 / temperature
    for i in range(len(priors)):
        priors[i] = max((logits[i] - largest) * scale, LOGIT_MIN)
    total = 0.0
    for i in range(len(priors)):
        priors[i] = math.exp(priors[i])
        total += priors[i]
    scale = 1 / total
    for i in range(len(priors)):
        priors[i] *= scale


@kernel
def init_noisy_root_choices(graph: Graph, logits: Floats) -> None:
    """Keep the root's policy, and give the root a copy of its allowed choices, with noisy logits as priors."""
    row = graph.node[ROOT]
    count = end = row[gr.CHOICE_COUNT]
    softmax(logits, graph.priors[:count], 1.0)
    scale = 1.0 if graph.slot[tree_arrays.NOISE] == 1 else TIE_NOISE
    for i in range(count):
        if logits[i] > EXCLUDED_LOGIT or (i == count - 1 and end == count):
            graph.slot[gr.SEED] = next_random(graph.slot[gr.SEED])
            graph.ids[end] = graph.ids[i]
            graph.priors[end] = logits[i] - scale * math.log(-math.log(graph.slot[gr.SEED] / LEHMER_MODULUS))
            end += 1
    row[gr.FIRST_CHOICE] = count
    row[gr.CHOICE_COUNT] = end - count
    graph.slot[CHOICES] = end


@kernel
def apply_leaf_evaluation(graph: Graph, p: PuctParameters, logits: Floats, values: Floats) -> None:
    """Give the newest node its logits and its values by seat, and finish the simulation."""
    node = graph.slot[NODES] - 1
    s = graph.states[node]
    row = graph.node[node]
    stat = graph.stat[node]
    for column in range(gr.STAT_COLUMNS):
        stat[column] = 0.0
    for seat in range(s[at.SEATS]):
        agent = s[at.AGENT + 1 + seat] - 1
        stat[gr.VALUE + agent] = stat[gr.MEAN + agent] = min(max(values[seat], 0.0), 1.0)
    if node == ROOT:
        init_noisy_root_choices(graph, logits)
        logits = graph.priors[row[gr.FIRST_CHOICE] :]
    else:
        graph.slot[tree_arrays.DONE] += 1
    softmax(logits, graph.priors[row[gr.FIRST_CHOICE] : graph.slot[CHOICES]], p.policy_temperature)
    gr.move_best_choice_to_front(graph, node)
    row[gr.VISITS] = 1
    puct.back_up_path(graph)


@kernel
def play_next_choice(g: Table, graph: Graph, shared: CrossSlotArrays, parent: int, s: Words) -> int:
    """Write the state after a node's next choice to `s`, and its decisions to `shared.legal`; return their number."""
    before = graph.states[parent]
    for i in range(len(s)):
        s[i] = before[i]
    apply_action(g, s, shared.solver.scratch, shared.legal, graph.ids[gr.next_unexpanded_choice(graph, parent)])
    return play_forced_decisions(g, s, shared.solver.scratch, shared.legal)


@kernel
def find_or_add_child(g: Table, graph: Graph, shared: CrossSlotArrays, p: PuctParameters, parent: int) -> int:
    """The node that the next choice of `parent` leads to: a winner, a transposition, or a new one."""
    s = graph.states[graph.slot[NODES]]
    count = play_next_choice(g, graph, shared, parent, s)
    if count == 0:
        return s[at.AGENT + s[at.WINNER]] - 1
    node = gr.prepare_node(graph, state_hash(g, s))
    row = graph.node[node]
    known = graph.table[gr.probe_hash_table(graph, row[gr.HASH], row[gr.TURN])]
    if known != 0:
        return known
    if s[at.TURN] == graph.node[parent][gr.TURN] and graph.node[parent][gr.EFFORT] == gr.SOLVED:
        row[gr.EFFORT] = gr.SOLVED
    if try_prove_node_win(g, graph, shared, node, p.solver_effort):
        return row[gr.AGENT]
    gr.add_node(graph, shared.legal, count)
    return node


@kernel
def descend_graph(g: Table, graph: Graph, shared: CrossSlotArrays, p: PuctParameters) -> int:
    """Go from the root to a new edge or a proof, and return the node there; NONE once the best line is verified."""
    is_verifying = puct.should_stop_search(graph, p)
    node = ROOT
    graph.slot[gr.DEPTH] = 0
    while True:
        edge = puct.select_final_edge(graph, p, node) if is_verifying else puct.select_edge(graph, p, node)
        if edge == at.NONE:
            edge = gr.add_edge(graph, node, find_or_add_child(g, graph, shared, p, node))
            gr.move_best_choice_to_front(graph, node)
        graph.path[graph.slot[gr.DEPTH]] = edge
        graph.slot[gr.DEPTH] += 1
        node = graph.edge[edge][gr.CHILD]
        row = graph.node[node]
        if row[gr.WINNER] != at.NONE or graph.edge[edge][gr.EDGE_VISITS] == 0:
            return node
        is_reply = is_verifying and row[gr.TURN] != graph.node[ROOT][gr.TURN]
        if try_prove_node_win(
            g, graph, shared, node, p.solver_effort * (graph.slot[BUDGET] if is_reply else row[gr.VISITS])
        ):
            gr.mark_proven_win(graph, node, row[gr.AGENT])
            return node
        if is_reply:
            return at.NONE


@kernel
def search_to_next_leaf(g: Table, graph: Graph, shared: CrossSlotArrays, p: PuctParameters) -> int:
    """Search until there is a new node, and return it; NONE when the search is over."""
    slot = graph.slot
    if slot[NODES] == 0:
        gr.clear_graph(graph)
        gr.prepare_node(graph, state_hash(g, graph.states[ROOT]))
        gr.add_node(
            graph, shared.legal, play_forced_decisions(g, graph.states[ROOT], shared.solver.scratch, shared.legal)
        )
        return ROOT
    if slot[gr.EDGES] == 0:
        proving.try_prove_root_win(g, graph, shared, proving.EFFORT_STEP * p.solver_effort * slot[BUDGET])
    has_room = slot[NODES] < slot[gr.NODE_LIMIT] and slot[CHOICES] <= slot[gr.CHOICE_LIMIT]
    while has_room and slot[gr.DESCENTS_LEFT] > 0 and graph.node[ROOT][gr.WINNER] == at.NONE:
        slot[gr.DESCENTS_LEFT] -= 1
        node = descend_graph(g, graph, shared, p)
        if node == at.NONE or (node > ROOT and graph.node[node][gr.VISITS] == 0):
            return node
        shared.counters[tree_arrays.TERMINAL] += int(graph.node[node][gr.WINNER] != at.NONE)
        puct.back_up_path(graph)
    return at.NONE


@kernel
def run_until_cache_miss(g: Table, graph: Graph, shared: CrossSlotArrays, p: PuctParameters) -> None:
    """Search until the newest node needs an evaluation that the cache lacks, or the search is over."""
    cache = shared.cache
    while graph.slot[tree_arrays.WAITING] == 0 and graph.slot[gr.IS_FINISHED] == 0:
        node = search_to_next_leaf(g, graph, shared, p)
        if node == at.NONE:
            graph.slot[gr.IS_FINISHED] = 1
            return
        row = graph.node[node]
        hit = find_evaluation(cache, cache_key(row[gr.HASH], graph.slot[tree_arrays.EVALUATOR]), row[gr.CHOICE_COUNT])
        if hit < 0:
            graph.slot[tree_arrays.WAITING] = 1
            shared.counters[tree_arrays.EVALUATED] += 1
        else:
            apply_leaf_evaluation(graph, p, cache.logits[logits_offset(cache, hit) :], cache.values[hit])
            shared.counters[tree_arrays.CACHED] += 1
