"""The formulas of search version 2: selection, backup with proofs, the final choice, and when to stop.

Differences in value count in units of `value_std_dev`, so the same constants serve even and lopsided positions, and
two to four players (docs/design/search.md).

Selection is AlphaZero's PUCT rule. An edge is *lost* if another agent than the one who decides provably wins there.
"""

import math

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import kernel
from ringrift_core.search.kernels import graph_arrays as gr
from ringrift_core.search.kernels.graph_arrays import ROOT, Graph, PuctParameters, edge_statistics
from ringrift_core.search.kernels.tree_arrays import AGENTS_MAX, BUDGET, DONE

ROOT_WIDTH_MAX = 16  # at most this many root decisions are guaranteed a visit
VARIANCE_MIN = 0.1  # keeps some exploration where the game seems decided
VISIT_SHARE_MIN = 0.25  # a decision needs this share of the largest visit count to be played
PRIOR_MASS_MIN = 1e-4  # avoids a division by zero when lost edges hold all of the prior
PROVEN_WIN_SCORE = 2.0  # above every win probability


@kernel
def value_std_dev(graph: Graph, node: int) -> float:
    """The standard deviation of the game's result for the agent that decides at a node; about 1 in an even game."""
    value = graph.stat[node][gr.MEAN + graph.node[node][gr.AGENT]]
    # A result of +1 with probability v, and otherwise -1, has the variance 4 v (1 - v).
    return math.sqrt(VARIANCE_MIN + (1 - VARIANCE_MIN) * 4 * value * (1 - value))


@kernel
def summarize_edges(graph: Graph, node: int) -> tuple[int, int, float, float]:
    """Return the count, largest visit count and prior mass of the edges not lost, and the prior mass of lost edges."""
    open_count = visits_max = 0
    open_mass = lost_mass = 0.0
    edge = graph.node[node][gr.LAST_EDGE]
    while edge != at.NONE:
        visits, prior, _, is_lost = edge_statistics(graph, edge, graph.node[node][gr.AGENT])
        if is_lost:
            lost_mass += prior
        else:
            open_count += 1
            visits_max = max(visits_max, visits)
            open_mass += prior
        edge = graph.edge[edge][gr.PREVIOUS]
    return open_count, visits_max, open_mass, lost_mass


@kernel
def select_edge(graph: Graph, params: PuctParameters, node: int) -> int:
    """Select the edge with the highest PUCT score. NONE means that the node's next choice is to be expanded."""
    row = graph.node[node]
    open_count, _, open_mass, lost_mass = summarize_edges(graph, node)
    std_dev = value_std_dev(graph, node)

    # score = Q + c_puct * std_dev * P * sqrt(N) / (1 + n), with the priors P renormalised without the lost edges.
    remaining_mass = max(1 - lost_mass, open_mass, PRIOR_MASS_MIN)
    exploration = params.c_puct * std_dev * math.sqrt(row[gr.VISITS]) / remaining_mass

    best_edge = at.NONE
    best_score = -math.inf
    if row[gr.EDGE_COUNT] < row[gr.CHOICE_COUNT]:
        root_width = min(ROOT_WIDTH_MAX, params.root_width * graph.slot[BUDGET])
        if open_count == 0 or (node == ROOT and open_count < root_width):
            return at.NONE
        # First-play urgency, as in KataGo: an unvisited decision gets the node's value, reduced the more of the prior
        # has been explored.
        reduction = params.fpu_reduction * std_dev * math.sqrt(open_mass / remaining_mass)
        urgency = graph.stat[node][gr.MEAN + row[gr.AGENT]] - reduction
        best_score = urgency + exploration * graph.priors[gr.next_unexpanded_choice(graph, node)]

    # Lost edges compete only if nothing else is left.
    edge = row[gr.LAST_EDGE]
    while edge != at.NONE:
        visits, prior, value, is_lost = edge_statistics(graph, edge, row[gr.AGENT])
        score = value + exploration * prior / (1 + visits)
        if score >= best_score and (open_count == 0 or not is_lost):
            best_edge = edge
            best_score = score
        edge = graph.edge[edge][gr.PREVIOUS]
    return best_edge


@kernel
def select_final_edge(graph: Graph, params: PuctParameters, node: int) -> int:
    """Select the edge to play: a proven win, else the best lower confidence bound, else the most visited loss.

    Returns NONE if all edges are lost but the node has an unexpanded choice, which is then the one to play.
    """
    row = graph.node[node]
    open_count, visits_max, _, _ = summarize_edges(graph, node)
    if open_count == 0 and row[gr.EDGE_COUNT] < row[gr.CHOICE_COUNT]:
        return at.NONE

    margin = params.lcb_weight * value_std_dev(graph, node)
    best_edge = at.NONE
    best_score = -math.inf
    edge = row[gr.LAST_EDGE]
    while edge != at.NONE:
        visits, prior, value, is_lost = edge_statistics(graph, edge, row[gr.AGENT])
        if open_count == 0:  # all are lost: prefer the loss that took longest to prove
            score = visits + prior
        elif graph.node[graph.edge[edge][gr.CHILD]][gr.WINNER] == row[gr.AGENT]:
            score = PROVEN_WIN_SCORE + prior
        elif is_lost or visits < VISIT_SHARE_MIN * visits_max:
            score = -math.inf
        else:  # the value minus `lcb_weight` standard errors
            score = value - margin / math.sqrt(max(1, visits))
        if score >= best_score:
            best_edge = edge
            best_score = score
        edge = graph.edge[edge][gr.PREVIOUS]
    return best_edge


@kernel
def proven_winner(graph: Graph, node: int) -> int:
    """Return the agent that the children of a node prove to win, or NONE.

    The deciding agent needs one winning decision. Another agent must win after every decision.
    """
    row = graph.node[node]
    edge = row[gr.LAST_EDGE]
    is_complete = row[gr.EDGE_COUNT] == row[gr.CHOICE_COUNT]
    common_winner = graph.node[graph.edge[edge][gr.CHILD]][gr.WINNER] if is_complete else at.NONE
    while edge != at.NONE:
        winner = graph.node[graph.edge[edge][gr.CHILD]][gr.WINNER]
        if winner == row[gr.AGENT]:
            return winner
        if winner != common_winner:
            common_winner = at.NONE
        edge = graph.edge[edge][gr.PREVIOUS]
    return common_winner


@kernel
def update_node_value(graph: Graph, node: int) -> None:
    """Recompute a node's value from its children, which stays right when other parents visit them too.

    Children count by their visits. A lost one counts only by its prior: it signals a risk, but is not played.
    """
    winner = proven_winner(graph, node)
    if winner != at.NONE:
        gr.mark_proven_win(graph, node, winner)
        return

    # Take a weighted mean, in which the node's own evaluation counts as one visit.
    row = graph.node[node]
    stat = graph.stat[node]
    total_weight = 1.0
    for agent in range(AGENTS_MAX):
        stat[gr.MEAN + agent] = stat[gr.VALUE + agent]
    edge = row[gr.LAST_EDGE]
    while edge != at.NONE:
        visits, prior, _, is_lost = edge_statistics(graph, edge, row[gr.AGENT])
        weight = prior if is_lost else visits
        total_weight += weight
        for agent in range(AGENTS_MAX):
            stat[gr.MEAN + agent] += weight * graph.stat[graph.edge[edge][gr.CHILD]][gr.MEAN + agent]
        edge = graph.edge[edge][gr.PREVIOUS]
    for agent in range(AGENTS_MAX):
        stat[gr.MEAN + agent] /= total_weight


@kernel
def back_up_path(graph: Graph) -> None:
    """Count a visit of each edge of the current descent, and update the nodes above them."""
    for depth in range(graph.slot[gr.DEPTH] - 1, -1, -1):
        row = graph.edge[graph.path[depth]]
        row[gr.EDGE_VISITS] += 1
        graph.node[row[gr.PARENT]][gr.VISITS] += 1
        update_node_value(graph, row[gr.PARENT])


@kernel
def should_stop_search(graph: Graph, params: PuctParameters) -> bool:
    """Whether the budget is spent, or the best decision leads by more visits than another is likely to catch up."""
    remaining = graph.slot[BUDGET] - graph.slot[DONE]
    if remaining <= 0:
        return True
    if params.early_stop * graph.node[ROOT][gr.VISITS] <= remaining:  # even a lead of all visits would be too small
        return False

    best_edge = select_final_edge(graph, params, ROOT)
    if best_edge == at.NONE:
        return False
    runner_up_visits = 0
    edge = graph.node[ROOT][gr.LAST_EDGE]
    while edge != at.NONE:
        visits, _, _, is_lost = edge_statistics(graph, edge, graph.node[ROOT][gr.AGENT])
        if edge != best_edge and not is_lost:
            runner_up_visits = max(runner_up_visits, visits)
        edge = graph.edge[edge][gr.PREVIOUS]
    lead = graph.edge[best_edge][gr.EDGE_VISITS] - runner_up_visits
    return params.early_stop * lead > remaining
