"""Monte Carlo tree search for two to four players, in many games at once. Open first: batched_search.py.

The search never calls a net itself. It hands out batches of positions, so that any `Evaluator` can serve it:

1. `create_search` (factory.py) builds version 1 or 2, depending on the type of the settings.
2. `begin` puts a position, a budget and a seed into each slot.
3. `collect_positions` runs the simulations of each slot until one reaches a leaf that is not in the cache.
4. The caller evaluates these leaves, and `feed_evaluation` backs their values up. Steps 3 and 4 repeat.
5. `roots` returns the best decision, the values and the policy target of each finished search.

Version 1 (gumbel.py) is Gumbel search on a tree, and the default in selfplay. Version 2 (puct.py) is PUCT on a graph,
with a solver that proves wins within a turn, and the default in matches. Both keep their nodes in flat arrays, which
`kernels/` processes. docs/design/search.md has the formulas and guarantees.

Terms:

* decision: one action id. A turn has several. A decision is *forced* if it is the only legal one.
* slot: the memory for the search of one position, which is that search's *root*.
* node: a position in a search. Forced decisions are played at once, and get no node.
* choice: a legal decision of a node, stored with its prior. It is *expanded* once it has a child.
* leaf: a new node that needs an evaluation.
* simulation: one descent from the root to a leaf, and the backup of its value. The *budget* is their number.
* agent: a player. It differs from the seat after `swap_sides`.
* prior: the probability that the evaluator's policy gives to a decision.
* value: one win probability per agent. At each node the deciding agent maximises its own, called Q (max-n).
* policy target: the root's priors, improved by the search. Nets are trained on it.
* surprise: the KL divergence of the policy target from the priors.
* effort: the limit on the turn solver's work for one position.
"""
