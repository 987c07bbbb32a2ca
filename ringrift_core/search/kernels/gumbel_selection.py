"""Gumbel search: which decision a simulation follows, which is chosen, and the policy target.

Danihelka et al., "Policy improvement by planning with Gumbel" (ICLR 2022): Gumbel top-m with sequential halving in the
root (section 3), deterministic selection below (section 5), completed Q values for targets (section 4). Q is the
component of the agent that decides at the node, in [0, 1].
"""

import math

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Words, kernel
from ringrift_core.game.rules.playout import LEHMER_MODULUS, next_random
from ringrift_core.search.kernels import tree_arrays as tree
from ringrift_core.search.kernels import tree_candidates as top_k
from ringrift_core.search.kernels.tree_arrays import Floats, Tree, root_index, simulations_started


@kernel
def plan_sequential_halving(plan: Words, considered: int, simulations: int) -> None:
    """Write how many visits the decision of each simulation must have: `considered` of them, halved in rounds."""
    rounds = 0
    while (1 << rounds) < considered:
        rounds += 1
    t = 0
    visits = 0
    if considered <= 1:
        while t < simulations:
            plan[t] = t
            t += 1
        return
    while t < simulations:
        for _ in range(max(1, simulations // (rounds * considered))):
            for _ in range(considered):
                if t < simulations:
                    plan[t] = visits
                    t += 1
            visits += 1
        considered = max(2, considered // 2)


@kernel
def expand_root(t: Tree, slot: int, logits: Floats, first: int) -> None:
    """Store the root's logits, draw its noise and plan its simulations."""
    root = root_index(t, slot)
    count = t.node[root][tree.COUNT]
    total = top_k.exponentiate_logits(t, logits, first, count)
    for i in range(count):
        t.root_priors[slot][i] = max(t.priors[i] / total, top_k.PRIOR_MIN)
    top_k.sample_gumbel_top_k(t, slot)
    plan_sequential_halving(t.schedule[slot], min(count, t.slot[slot][tree.CONSIDERED]), t.slot[slot][tree.BUDGET])


@kernel
def q_value(t: Tree, node: int, agent: int) -> float:
    """Mean value of the decision that leads to a visited node, for an agent."""
    return t.stat[node][tree.VALUE_SUM + agent] / t.node[node][tree.VISITS]


@kernel
def completed_q(t: Tree, root: int, node: int) -> tuple[float, float, float, int]:
    """What completes the Q values of a node: (value of unvisited decisions, largest Q, weight of Q, all visits).

    Unvisited decisions get a mix of the evaluator's value and the visited decisions' values, weighted by prior.
    """
    agent = t.node[node][tree.AGENT]
    visits = 0
    most = 0
    mass = 0.0
    weighted = 0.0
    best = 0.0
    after = t.node[node][tree.CHILD]
    while after != at.NONE:
        child = root + after
        after = t.node[child][tree.NEXT]
        n = t.node[child][tree.VISITS]
        q = q_value(t, child, agent)
        visits += n
        most = max(most, n)
        mass += t.stat[child][tree.PRIOR]
        weighted += t.stat[child][tree.PRIOR] * q
        best = max(best, q)
    mixed = float(t.stat[node][tree.VALUE + agent])
    if visits > 0:
        mixed = (mixed + visits * weighted / mass) / (1 + visits)
    # With all decisions expanded, none has the mixed value, and the others may be too small.
    if t.node[node][tree.EXPANDED] < t.node[node][tree.COUNT]:
        best = max(best, mixed)
    return mixed, best, (t.visit_weight + most) * t.value_weight, visits


@kernel
def improved_policy_weight(t: Tree, node: int, agent: int, best: float, weight: float) -> float:
    """Weight of the decision that leads to a visited node in the improved policy: prior * exp(weight * Q), scaled."""
    return t.stat[node][tree.PRIOR] * math.exp(weight * (q_value(t, node, agent) - best))


@kernel
def select_interior_child(t: Tree, slot: int, node: int) -> int:
    """The node to follow from an inner node, NONE for its next choice.

    That is the largest improved policy minus its share of the visits; of equal ones the lowest decision.
    """
    if t.node[node][tree.EXPANDED] == 0:
        return at.NONE
    root = root_index(t, slot)
    mixed, best, weight, visits = completed_q(t, root, node)
    agent = t.node[node][tree.AGENT]
    unseen = math.exp(weight * (mixed - best))
    total = 0.0
    if t.node[node][tree.EXPANDED] < t.node[node][tree.COUNT]:
        total = t.rest[node] * unseen
    after = t.node[node][tree.CHILD]
    while after != at.NONE:
        total += improved_policy_weight(t, root + after, agent, best, weight)
        after = t.node[root + after][tree.NEXT]
    chosen = at.NONE
    highest = -2.0
    after = t.node[node][tree.CHILD]
    while after != at.NONE:
        child = root + after
        after = t.node[child][tree.NEXT]
        visit_share = t.node[child][tree.VISITS] / (1 + visits)
        score = improved_policy_weight(t, child, agent, best, weight) / total - visit_share
        if score > highest:
            highest = score
            chosen = child
    if t.node[node][tree.EXPANDED] < t.node[node][tree.KEPT]:
        choice = top_k.best_unvisited_choice(t, slot, node)
        score = t.choice_scores[choice] * unseen / total
        if score > highest or (score == highest and t.choice_ids[choice] < t.node[chosen][tree.DECISION]):
            return at.NONE
    return chosen


@kernel
def best_root_child(t: Tree, slot: int, visits: int, most: int) -> int:
    """The node under the root with the largest noise + logit + weighted Q of those with `visits` (> 0) visits.

    `most` is the largest number of visits under the root.
    """
    root = root_index(t, slot)
    agent = t.node[root][tree.AGENT]
    weight = (t.visit_weight + most) * t.value_weight
    chosen = at.NONE
    highest = -math.inf
    after = t.node[root][tree.CHILD]
    while after != at.NONE:
        child = root + after
        after = t.node[child][tree.NEXT]
        if t.node[child][tree.STARTED] == visits:
            score = t.stat[child][tree.GUMBEL_LOGIT] + weight * q_value(t, child, agent)
            if score > highest:
                highest = score
                chosen = child
    return chosen


@kernel
def max_root_visits(t: Tree, slot: int) -> int:
    """Visits of the most visited decision of the root: the schedule never falls, so it had the last simulation."""
    started = simulations_started(t, slot)
    return t.schedule[slot][started - 1] + 1 if started > 0 else 0


@kernel
def select_root_child(t: Tree, slot: int) -> int:
    """The node that the next simulation follows from the root, NONE for its next choice."""
    visits = t.schedule[slot][simulations_started(t, slot)]
    return best_root_child(t, slot, visits, max_root_visits(t, slot)) if visits > 0 else at.NONE


@kernel
def select_final_action(t: Tree, slot: int) -> int:
    """Index of the best of the root's most visited decisions."""
    most = max_root_visits(t, slot)
    if most == 0:
        return t.choice_ids[top_k.first_choice_index(t, slot, root_index(t, slot))]
    return t.node[best_root_child(t, slot, most, most)][tree.DECISION]


@kernel
def sample_root_action(t: Tree, slot: int, target: Floats, first: int) -> int:
    """Index of a decision sampled from the target in target[first:].

    Not by visits: sequential halving gives its candidates equal ones.
    """
    t.seeds[slot] = next_random(t.seeds[slot])
    left = t.seeds[slot] / LEHMER_MODULUS
    count = t.node[root_index(t, slot)][tree.COUNT]
    for i in range(count - 1):
        left -= target[first + i]
        if left < 0:
            return i
    return count - 1
