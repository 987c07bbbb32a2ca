"""Copies between the rows of slots and the batches of an `Evaluator`, whose lists lie end to end."""

from ringrift_core.game.rules.jit import Rows, Words, entry
from ringrift_core.search.kernels.tree_arrays import FloatRows, Floats


@entry("longs longs lists ids")
def pack_legal_ids(slots: Words, offsets: Words, legal: Rows, ids: Words) -> None:
    """Write the legal ids of slots[i] to ids[offsets[i] : offsets[i + 1]]."""
    for i in range(len(slots)):
        for j in range(offsets[i + 1] - offsets[i]):
            ids[offsets[i] + j] = legal[slots[i]][j]


@entry("longs longs floats floats_rows")
def unpack_logits(slots: Words, offsets: Words, batch_logits: Floats, logits: FloatRows) -> None:
    """Write batch_logits[offsets[i] : offsets[i + 1]] to the logits of slots[i]."""
    for i in range(len(slots)):
        for j in range(offsets[i + 1] - offsets[i]):
            logits[slots[i]][j] = batch_logits[offsets[i] + j]
