"""Detects nets whose weights are finite but whose outputs overflow.

The inputs are synthetic, so the check needs no compiled rules: an empty board and a full one, with every action id.
"""

from pathlib import Path

import torch

from ringrift_core.errors import StorageError
from ringrift_core.game.actions import ActionKind
from ringrift_core.game.board import Board
from ringrift_core.game.rules.observation import GLOBAL_FIELDS
from ringrift_core.nn.net import Net, NetInputs

OUTPUT_MAX = 1e30  # far below the limit of float32, since other positions may give larger outputs


def require_finite_outputs(path: Path, net: Net) -> None:
    """Raise a StorageError that names `path` if the policy or the value of a net overflows on the CPU."""
    with torch.no_grad():
        outputs = net(_build_probe_inputs(Board.of(net.key.board_type), net.stem.last.long()))
    if not all(bool((output.abs() < OUTPUT_MAX).all()) for output in (outputs.logits, outputs.win)):
        raise StorageError(
            "the net is broken: its outputs overflow or are not finite (NaN or infinite); use another net", path=path
        )


def _build_probe_inputs(board: Board, field_max: torch.Tensor) -> NetInputs:
    full_board = torch.arange(board.cell_count) % (field_max[:, None] + 1)
    ids = torch.arange(board.actions.size, dtype=torch.int32).repeat(2)
    first = board.actions.first
    no_members = torch.zeros(0, dtype=torch.int64)
    return NetInputs(
        cells=torch.stack([torch.zeros_like(full_board), full_board]).to(torch.int8),
        globals=torch.arange(2, dtype=torch.int16)[:, None].repeat(1, len(GLOBAL_FIELDS)),
        counts=torch.full((2,), board.actions.size),
        ids=ids,
        rays=((ids >= first[ActionKind.RAY]) & (ids < first[ActionKind.LINE_ALL])).nonzero()[:, 0],
        member_of=no_members,
        member_cell=no_members,
    )
