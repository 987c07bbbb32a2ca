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
from ringrift_core.search.kernels import graph_proofs, tree_arrays
from ringrift_core.search.kernels import puct_formulas as puct
from ringrift_core.search.kernels.evaluation_cache import cache_key, find_evaluation, logits_offset
from ringrift_core.search.kernels.graph_arrays import ROOT, Graph, PuctParameters
from ringrift_core.search.kernels.graph_proofs import CrossSlotArrays, try_prove_node_win
from ringrift_core.search.kernels.tree_arrays import BUDGET, CHOICES, NODES, Floats

EXCLUDED_LOGIT = -1e9  # a root decision with this logit must not be chosen
LOGIT_MIN = -20.0  # floor of a logit relative to the largest one, so that every decision keeps a positive prior
TIE_NOISE = 1e-4  # scale of the noise when exploration is off: it only breaks ties at random


@kernel
def softmax(logits: Floats, priors: Floats, temperature: float) -> None:
    """Write softmax(logits / temperature) to `priors`, which may be the same array as `logits`."""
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
    """Store the root's policy, and append a copy of its allowed choices for the search to reorder.

    The copy's `priors` hold logits plus Gumbel noise, which the caller turns into probabilities.
    """
    row = graph.node[ROOT]
    count = end = row[gr.CHOICE_COUNT]
    softmax(logits, graph.priors[:count], 1.0)

    scale = 1.0 if graph.slot[tree_arrays.NOISE] == 1 else TIE_NOISE
    for i in range(count):
        is_last_resort = i == count - 1 and end == count  # the root needs a choice even if all are excluded
        if logits[i] > EXCLUDED_LOGIT or is_last_resort:
            graph.slot[gr.SEED] = next_random(graph.slot[gr.SEED])
            graph.ids[end] = graph.ids[i]
            uniform = graph.slot[gr.SEED] / LEHMER_MODULUS
            graph.priors[end] = logits[i] - scale * math.log(-math.log(uniform))  # -log(-log(u)) is Gumbel(0, 1)
            end += 1

    row[gr.FIRST_CHOICE] = count
    row[gr.CHOICE_COUNT] = end - count
    graph.slot[CHOICES] = end


@kernel
def apply_leaf_evaluation(graph: Graph, params: PuctParameters, logits: Floats, values: Floats) -> None:
    """Give the newest node its logits and its values by seat, and finish the simulation."""
    node = graph.slot[NODES] - 1
    state = graph.states[node]
    row = graph.node[node]
    stat = graph.stat[node]

    # Evaluators give values by seat, but the graph keeps them by agent.
    for column in range(gr.STAT_COLUMNS):
        stat[column] = 0.0
    for seat in range(state[at.SEATS]):
        agent = state[at.AGENT + 1 + seat] - 1
        stat[gr.VALUE + agent] = stat[gr.MEAN + agent] = min(max(values[seat], 0.0), 1.0)

    # Turn the logits into priors. The root's evaluation does not count as a simulation.
    if node == ROOT:
        init_noisy_root_choices(graph, logits)
        logits = graph.priors[row[gr.FIRST_CHOICE] :]
    else:
        graph.slot[tree_arrays.DONE] += 1
    softmax(logits, graph.priors[row[gr.FIRST_CHOICE] : graph.slot[CHOICES]], params.policy_temperature)
    gr.move_best_choice_to_front(graph, node)

    row[gr.VISITS] = 1
    puct.back_up_path(graph)


@kernel
def play_next_choice(geometry: Table, graph: Graph, shared: CrossSlotArrays, parent: int, state: Words) -> int:
    """Play a node's next choice and the forced decisions after it, and return the number of legal decisions.

    The position is written to `state`, and its decisions to `shared.legal`.
    """
    parent_state = graph.states[parent]
    for i in range(len(state)):
        state[i] = parent_state[i]
    action = graph.ids[gr.next_unexpanded_choice(graph, parent)]
    apply_action(geometry, state, shared.solver.scratch, shared.legal, action)
    return play_forced_decisions(geometry, state, shared.solver.scratch, shared.legal)


@kernel
def find_or_add_child(
    geometry: Table, graph: Graph, shared: CrossSlotArrays, params: PuctParameters, parent: int
) -> int:
    """Return the node that the next choice of `parent` leads to: a winner's node, a transposition, or a new node."""
    state = graph.states[graph.slot[NODES]]
    count = play_next_choice(geometry, graph, shared, parent, state)
    if count == 0:  # the game is over; node i stands for a win of agent i
        return state[at.AGENT + state[at.WINNER]] - 1

    node = gr.prepare_node(graph, state_hash(geometry, state))
    row = graph.node[node]
    transposition = graph.table[gr.probe_hash_table(graph, row[gr.HASH], row[gr.TURN])]
    if transposition != 0:
        return transposition

    # If the parent's turn has no win, no later position of that turn has one.
    if state[at.TURN] == graph.node[parent][gr.TURN] and graph.node[parent][gr.EFFORT] == gr.SOLVED:
        row[gr.EFFORT] = gr.SOLVED
    if try_prove_node_win(geometry, graph, shared, node, params.solver_effort):
        return row[gr.AGENT]
    gr.add_node(graph, shared.legal, count)
    return node


@kernel
def descend_graph(geometry: Table, graph: Graph, shared: CrossSlotArrays, params: PuctParameters) -> int:
    """Descend from the root to a new edge or a proven node, record the path, and return the node reached.

    Once the search is ready to stop, the descent follows the decisions that would be played. It returns NONE if the
    solver finds no winning reply to them.
    """
    is_verifying = puct.should_stop_search(graph, params)
    node = ROOT
    graph.slot[gr.DEPTH] = 0
    while True:
        edge = puct.select_final_edge(graph, params, node) if is_verifying else puct.select_edge(graph, params, node)
        if edge == at.NONE:
            edge = gr.add_edge(graph, node, find_or_add_child(geometry, graph, shared, params, node))
            gr.move_best_choice_to_front(graph, node)
        graph.path[graph.slot[gr.DEPTH]] = edge
        graph.slot[gr.DEPTH] += 1
        node = graph.edge[edge][gr.CHILD]
        row = graph.node[node]
        if row[gr.WINNER] != at.NONE or graph.edge[edge][gr.EDGE_VISITS] == 0:
            return node

        # The solver's effort grows with a node's visits. The reply to the intended turn gets that of the whole budget.
        is_reply = is_verifying and row[gr.TURN] != graph.node[ROOT][gr.TURN]
        effort = params.solver_effort * (graph.slot[BUDGET] if is_reply else row[gr.VISITS])
        if try_prove_node_win(geometry, graph, shared, node, effort):
            gr.mark_proven_win(graph, node, row[gr.AGENT])
            return node
        if is_reply:
            return at.NONE


@kernel
def search_to_next_leaf(geometry: Table, graph: Graph, shared: CrossSlotArrays, params: PuctParameters) -> int:
    """Search until a new node needs an evaluation, and return it. Return NONE when the search is over."""
    slot = graph.slot
    if slot[NODES] == 0:  # the first leaf of a search is its root
        gr.clear_graph(graph)
        gr.prepare_node(graph, state_hash(geometry, graph.states[ROOT]))
        count = play_forced_decisions(geometry, graph.states[ROOT], shared.solver.scratch, shared.legal)
        gr.add_node(graph, shared.legal, count)
        return ROOT

    # Before the first descent, look thoroughly for a win within this turn.
    if slot[gr.EDGES] == 0:
        effort = graph_proofs.EFFORT_STEP * params.solver_effort * slot[BUDGET]
        graph_proofs.try_prove_root_win(geometry, graph, shared, effort)

    has_room = slot[NODES] < slot[gr.NODE_LIMIT] and slot[CHOICES] <= slot[gr.CHOICE_LIMIT]
    while has_room and slot[gr.DESCENTS_LEFT] > 0 and graph.node[ROOT][gr.WINNER] == at.NONE:
        slot[gr.DESCENTS_LEFT] -= 1
        node = descend_graph(geometry, graph, shared, params)
        if node == at.NONE or (node > ROOT and graph.node[node][gr.VISITS] == 0):
            return node
        # A proven node or a transposition has a value already.
        shared.counters[tree_arrays.TERMINAL] += int(graph.node[node][gr.WINNER] != at.NONE)
        puct.back_up_path(graph)
    return at.NONE


@kernel
def run_until_cache_miss(
    geometry: Table, graph: Graph, shared: CrossSlotArrays, params: PuctParameters, steps: int
) -> None:
    """Search until the newest node needs an evaluation that the cache lacks, the search is over, or `steps` leaves."""
    cache = shared.cache
    while steps > 0 and graph.slot[tree_arrays.WAITING] == 0 and graph.slot[gr.IS_FINISHED] == 0:
        steps -= 1
        node = search_to_next_leaf(geometry, graph, shared, params)
        if node == at.NONE:
            graph.slot[gr.IS_FINISHED] = 1
            return

        row = graph.node[node]
        key = cache_key(row[gr.HASH], graph.slot[tree_arrays.EVALUATOR])
        cache_entry = find_evaluation(cache, key, row[gr.CHOICE_COUNT])
        if cache_entry < 0:
            graph.slot[tree_arrays.WAITING] = 1
            shared.counters[tree_arrays.EVALUATED] += 1
        else:
            logits = cache.logits[logits_offset(cache, cache_entry) :]
            apply_leaf_evaluation(graph, params, logits, cache.values[cache_entry])
            shared.counters[tree_arrays.CACHED] += 1
