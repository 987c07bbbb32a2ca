"""Batches as blocks of bytes; where a tensor lies."""

import numpy as np
import pytest
import torch

from ringrift_core.game.board import Board
from ringrift_core.nn.backends.gpu_transfer import pack_arrays, tensor_device_name, unpack_tensors
from ringrift_core.nn.position_encoder import PositionEncoder
from tests.unit.nn.positions import random_positions


@pytest.mark.parametrize("key", ["hex8_2p", "square8_3p"])
def test_a_block_holds_every_array_of_a_batch(key):
    positions = random_positions(key, 7, 30)
    arrays = {
        **PositionEncoder(Board.of(positions.board.board_type)).encode(positions),
        "none": np.zeros((0, 3), np.int64),
    }
    block = pack_arrays(arrays, pinned=False)
    found = unpack_tensors(block.clone(), arrays)
    for name, array in arrays.items():
        np.testing.assert_array_equal(found[name].numpy(), array)
        assert found[name].numpy().dtype == array.dtype


def test_a_tensor_of_this_process_lies_on_the_cpu():
    assert tensor_device_name(torch.zeros(1)) == "cpu"
