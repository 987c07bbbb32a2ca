"""The formulas of search version 2: selection, backup with proofs, the final choice, and when to stop.

Differences in value count in units of `value_std_dev`, so the same constants serve even and lopsided positions, and
two to four players (docs/design/search.md).
"""

import math

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import kernel
from ringrift_core.search.kernels import graph_arrays as gr
from ringrift_core.search.kernels.graph_arrays import ROOT, Graph, PuctParameters, edge_statistics
from ringrift_core.search.kernels.tree_arrays import AGENTS_MAX, BUDGET, DONE

ROOT_WIDTH_MAX = 16
VARIANCE_MIN = 0.1  # keeps some exploration where the game seems decided
VISIT_SHARE_MIN = 0.25  # of the most visits; the value of a decision with fewer is too uncertain to choose it


@kernel
def value_std_dev(graph: Graph, node: int) -> float:
    """The standard deviation of the game's result for the agent that decides at a node; about 1 in an even game."""
    value = graph.stat[node][gr.MEAN + graph.node[node][gr.AGENT]]
    return math.sqrt(VARIANCE_MIN + (1 - VARIANCE_MIN) * 4 * value * (1 - value))


@kernel
def summarize_edges(graph: Graph, node: int) -> tuple[int, int, float, float]:
    """Of a node's edges that are not lost: number, most visits and total prior; then that of lost ones."""
    count = most = 0
    mass = lost_mass = 0.0
    edge = graph.node[node][gr.LAST_EDGE]
    while edge != at.NONE:
        visits, prior, _, is_lost = edge_statistics(graph, edge, graph.node[node][gr.AGENT])
        if is_lost:
            lost_mass += prior
        else:
            count = count + 1
            most = max(most, visits)
            mass = mass + prior
        edge = graph.edge[edge][gr.PREVIOUS]
    return count, most, mass, lost_mass


@kernel
def select_edge(graph: Graph, p: PuctParameters, node: int) -> int:
    """The edge with the highest PUCT score, or NONE for the node's next choice. Lost edges give up their priors."""
    row = graph.node[node]
    count, _, mass, lost_mass = summarize_edges(graph, node)
    std_dev = value_std_dev(graph, node)
    remaining_mass = max(1 - lost_mass, mass, 1e-4)
    exploration = p.c_puct * std_dev * math.sqrt(row[gr.VISITS]) / remaining_mass
    chosen = at.NONE
    highest = -math.inf
    if row[gr.EDGE_COUNT] < row[gr.CHOICE_COUNT]:
        if count == 0 or (node == ROOT and count < min(ROOT_WIDTH_MAX, p.root_width * graph.slot[BUDGET])):
            return at.NONE
        reduction = p.fpu_reduction * std_dev * math.sqrt(mass / remaining_mass)
        urgency = graph.stat[node][gr.MEAN + row[gr.AGENT]] - reduction
        highest = urgency + exploration * graph.priors[gr.next_unexpanded_choice(graph, node)]
    edge = row[gr.LAST_EDGE]
    while edge != at.NONE:
        visits, prior, value, is_lost = edge_statistics(graph, edge, row[gr.AGENT])
        score = value + exploration * prior / (1 + visits)
        if score >= highest and (count == 0 or not is_lost):
            chosen = edge
            highest = score
        edge = graph.edge[edge][gr.PREVIOUS]
    return chosen


@kernel
def select_final_edge(graph: Graph, p: PuctParameters, node: int) -> int:
    """The edge to play: a proven win, else the best lower confidence bound, else the loss that took longest to prove.

    NONE stands for the node's next choice, if all its edges are lost.
    """
    row = graph.node[node]
    count, most, _, _ = summarize_edges(graph, node)
    if count == 0 and row[gr.EDGE_COUNT] < row[gr.CHOICE_COUNT]:
        return at.NONE
    margin = p.lcb_weight * value_std_dev(graph, node)
    chosen = at.NONE
    highest = -math.inf
    edge = row[gr.LAST_EDGE]
    while edge != at.NONE:
        visits, prior, value, is_lost = edge_statistics(graph, edge, row[gr.AGENT])
        if count == 0:
            score = visits + prior
        elif graph.node[graph.edge[edge][gr.CHILD]][gr.WINNER] == row[gr.AGENT]:
            score = 2.0 + prior
        elif is_lost or visits < VISIT_SHARE_MIN * most:
            score = -math.inf
        else:
            score = value - margin / math.sqrt(max(1, visits))
        if score >= highest:
            chosen = edge
            highest = score
        edge = graph.edge[edge][gr.PREVIOUS]
    return chosen


@kernel
def proven_winner(graph: Graph, node: int) -> int:
    """The agent that decides at a node if one decision wins for it; another that wins after all of them; else NONE."""
    row = graph.node[node]
    edge = row[gr.LAST_EDGE]
    is_complete = row[gr.EDGE_COUNT] == row[gr.CHOICE_COUNT]
    common = graph.node[graph.edge[edge][gr.CHILD]][gr.WINNER] if is_complete else at.NONE
    while edge != at.NONE:
        winner = graph.node[graph.edge[edge][gr.CHILD]][gr.WINNER]
        if winner == row[gr.AGENT]:
            return winner
        if winner != common:
            common = at.NONE
        edge = graph.edge[edge][gr.PREVIOUS]
    return common


@kernel
def update_node_value(graph: Graph, node: int) -> None:
    """Recompute a node's value from its children, which stays right when other parents visit them too.

    Children count by their visits. A lost one counts only by its prior: it signals a risk, but is not played.
    """
    winner = proven_winner(graph, node)
    if winner != at.NONE:
        gr.mark_proven_win(graph, node, winner)
        return
    row = graph.node[node]
    stat = graph.stat[node]
    total = 1.0
    for agent in range(AGENTS_MAX):
        stat[gr.MEAN + agent] = stat[gr.VALUE + agent]
    edge = row[gr.LAST_EDGE]
    while edge != at.NONE:
        visits, prior, _, is_lost = edge_statistics(graph, edge, row[gr.AGENT])
        weight = prior if is_lost else visits
        total += weight
        for agent in range(AGENTS_MAX):
            stat[gr.MEAN + agent] += weight * graph.stat[graph.edge[edge][gr.CHILD]][gr.MEAN + agent]
        edge = graph.edge[edge][gr.PREVIOUS]
    for agent in range(AGENTS_MAX):
        stat[gr.MEAN + agent] /= total


@kernel
def back_up_path(graph: Graph) -> None:
    """Count a visit of each edge of the current descent, and update the nodes above them."""
    for depth in range(graph.slot[gr.DEPTH] - 1, -1, -1):
        row = graph.edge[graph.path[depth]]
        row[gr.EDGE_VISITS] += 1
        graph.node[row[gr.PARENT]][gr.VISITS] += 1
        update_node_value(graph, row[gr.PARENT])


@kernel
def should_stop_search(graph: Graph, p: PuctParameters) -> bool:
    """Whether the budget is spent, or the best decision leads by more visits than another is likely to catch up."""
    remaining = graph.slot[BUDGET] - graph.slot[DONE]
    if remaining <= 0 or p.early_stop * graph.node[ROOT][gr.VISITS] <= remaining:
        return remaining <= 0
    best = select_final_edge(graph, p, ROOT)
    if best == at.NONE:
        return False
    runner_up = 0
    edge = graph.node[ROOT][gr.LAST_EDGE]
    while edge != at.NONE:
        visits, _, _, is_lost = edge_statistics(graph, edge, graph.node[ROOT][gr.AGENT])
        if edge != best and not is_lost:
            runner_up = max(runner_up, visits)
        edge = graph.edge[edge][gr.PREVIOUS]
    return p.early_stop * (graph.edge[best][gr.EDGE_VISITS] - runner_up) > remaining
