"""Reads from a search tree what each decision of the root leads to: its values and its principal variation."""

from typing import NamedTuple

import numpy as np
import numpy.typing as npt

from ringrift_core.search.evaluator import Float32Array
from ringrift_core.search.kernels import tree_arrays


class RootBranch(NamedTuple):
    """A visited decision of the root."""

    visits: int
    values: list[float]  # mean win probability, by agent
    line: list[int]  # this decision and the most visited ones after it, without forced decisions


def extract_branches(
    node: npt.NDArray[np.int32], stat: Float32Array, ids: list[int], players: int
) -> dict[int, RootBranch]:
    """The branches by decision, from the arrays of `GumbelSearch.nodes` and the legal ids of the root."""
    agents, parents, decisions, visits = node[
        :, [tree_arrays.AGENT, tree_arrays.PARENT, tree_arrays.DECISION, tree_arrays.VISITS]
    ].T.tolist()
    values = (
        stat[:, tree_arrays.VALUE_SUM : tree_arrays.VALUE_SUM + players]
        / np.maximum(node[:, tree_arrays.VISITS, None], 1)
    ).tolist()
    followed: dict[int, tuple[int, float, int]] = {}  # by node: visits, value and number of its most visited child
    for child, parent in enumerate(parents[1:], 1):
        rank = visits[child], values[child][agents[parent]], child
        followed[parent] = max(followed.get(parent, rank), rank)
    branches = {}
    for child in (number for number, parent in enumerate(parents[1:], 1) if parent == 0):
        line, last = [ids[decisions[child]]], child
        while last in followed:
            last = followed[last][2]
            line.append(decisions[last])
        branches[line[0]] = RootBranch(visits[child], values[child], line)
    return branches
