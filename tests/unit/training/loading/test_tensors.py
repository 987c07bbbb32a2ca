"""Rows as tensors: under the identity as the encoder gives them, under a symmetry as the same row turned."""

from dataclasses import fields

import numpy as np
import pytest
import torch

from ringrift_core.errors import CudaError
from ringrift_core.game import Board, GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import jit
from ringrift_core.nn.net import Net
from ringrift_core.nn.position_encoder import PositionEncoder
from ringrift_core.search.evaluator import Positions
from ringrift_core.training.loading import tensors
from ringrift_core.training.loading.batch_stream import TrainingSamples
from ringrift_core.training.loading.tensors import BatchTensorBuilder
from ringrift_core.training.losses import compute_losses
from ringrift_core.training.trainer import sample_offsets
from tests.support.builders.training_shards import all_samples, games, shard

CPU = torch.device("cpu")
CONFIGS = ["hex8_2p", "square8_3p", "hex8_4p"]


@pytest.fixture(scope="module", params=CONFIGS)
def made(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> tuple[str, TrainingSamples]:
    """Rows of a configuration; the last ones of a game have stacks, markers, territory."""
    key, folder = request.param, tmp_path_factory.mktemp("data")
    shard(folder, games(key, 6), key=key)
    rows = all_samples(folder, key=key)
    return key, rows.select(np.arange(0, len(rows), max(1, len(rows) // 60)))


def assembler_of(key: str) -> BatchTensorBuilder:
    return BatchTensorBuilder(ConfigKey.parse(key), CPU)


def test_under_the_identity_rows_are_as_the_encoder_gives_them(made):
    key, rows = made
    inputs, targets = assembler_of(key).build_tensors(rows, np.zeros(len(rows), np.int64))
    start = GameBatch.start(key, 1)
    positions = Positions(start.board, start.variant.players, rows.states, np.arange(len(rows)), rows.legal)
    for name, array in PositionEncoder(start.board).encode(positions).items():
        np.testing.assert_array_equal(getattr(inputs, name).numpy(), array)
    np.testing.assert_array_equal(targets.policy, rows.policy)
    np.testing.assert_array_equal(targets.value, rows.value)
    np.testing.assert_array_equal(targets.ownership, rows.ownership)
    np.testing.assert_array_equal(targets.score, rows.score)
    assert (targets.ownership.dtype, targets.policy.dtype) == (torch.int64, torch.float32)


def test_kernels_get_arrays_of_the_types_that_they_are_compiled_for(made):
    """Read-only ones would be compiled for anew, in the first step of every machine."""
    key, rows = made
    assembler_of(key).build_tensors(rows, np.zeros(len(rows), np.int64))
    for name, entry in jit.ENTRIES.items():
        assert set(entry.compiled.signatures) <= {entry.arguments}, name


def test_another_device_gets_the_same_tensors(made):
    """The meta device keeps types and shapes only."""
    key, rows = made
    plain = assembler_of(key).build_tensors(rows, np.zeros(len(rows), np.int64))
    sent = BatchTensorBuilder(ConfigKey.parse(key), torch.device("meta")).build_tensors(
        rows, np.zeros(len(rows), np.int64)
    )
    for one, other in zip(plain, sent, strict=True):
        for it in fields(one):
            here, there = getattr(one, it.name), getattr(other, it.name)
            assert (there.device.type, there.dtype, there.shape) == ("meta", here.dtype, here.shape)


def test_ids_under_a_symmetry_are_the_legal_ones_of_the_turned_state_and_keep_their_targets(made):
    key, rows = made
    start = GameBatch.start(key, 1)
    batch = GameBatch(start.board, start.variant, rows.states)
    for symmetry in range(len(start.board.symmetries)):
        which = np.full(len(rows), symmetry)
        inputs, targets = assembler_of(key).build_tensors(rows, which)
        turned = batch.mapped(which)
        legal = turned.legal()
        offsets = rows.legal.offsets
        for i in range(len(rows)):
            ids = inputs.ids[offsets[i] : offsets[i + 1]].numpy()
            assert sorted(ids.tolist()) == legal[i].tolist()
        mapped_ids = as_ragged(inputs.ids.numpy(), offsets)
        positions = Positions(
            start.board, start.variant.players, turned.states.copy(), np.arange(len(rows)), mapped_ids
        )
        for name, array in PositionEncoder(start.board).encode(positions).items():
            np.testing.assert_array_equal(getattr(inputs, name).numpy(), array)
        assert inputs.counts.tolist() == np.diff(offsets).tolist()
        # turned back, an id is the one that had this target
        inverse = inverse_of(start.board, symmetry)
        again = turned.map_ids(np.full(len(rows), inverse), mapped_ids)
        np.testing.assert_array_equal(again, rows.legal.ids)
        np.testing.assert_array_equal(targets.policy, rows.policy)


def as_ragged(ids: np.ndarray, offsets: np.ndarray):
    from ringrift_core.game.batch import RaggedIds

    return RaggedIds(ids.astype(np.uint16), offsets)


def inverse_of(board: Board, symmetry: int) -> int:
    image = board.symmetries[symmetry]
    (found,) = [i for i, other in enumerate(board.symmetries) if (other[image] == np.arange(board.cell_count)).all()]
    return found


def test_cells_and_ownership_move_together(made):
    """An owned cell of the image is the image of an owned cell, and so is every field of it."""
    key, rows = made
    board = GameBatch.start(key, 1).board
    assembler = assembler_of(key)
    plain_inputs, plain = assembler.build_tensors(rows, np.zeros(len(rows), np.int64))
    assert (plain.ownership > 0).any()
    for symmetry in range(1, len(board.symmetries)):
        inputs, targets = assembler.build_tensors(rows, np.full(len(rows), symmetry))
        for cell, to in enumerate(board.symmetries[symmetry]):
            assert torch.equal(targets.ownership[:, to], plain.ownership[:, cell])
            assert torch.equal(inputs.cells[:, :, to], plain_inputs.cells[:, :, cell])
        assert torch.equal(inputs.globals, plain_inputs.globals)
        assert torch.equal(targets.value, plain.value)
        assert torch.equal(targets.score, plain.score)


def test_each_row_has_a_symmetry_of_its_own(made):
    key, rows = made
    board = GameBatch.start(key, 1).board
    assembler = assembler_of(key)
    mixed = np.array([board.exact_symmetries[i % len(board.exact_symmetries)] for i in range(len(rows))])
    inputs, targets = assembler.build_tensors(rows, mixed)
    for i in range(0, len(rows), 7):
        one, wanted = assembler.build_tensors(rows.select(np.array([i])), mixed[[i]])
        first, last = rows.legal.offsets[i : i + 2]
        assert torch.equal(inputs.cells[i], one.cells[0])
        assert torch.equal(inputs.ids[first:last], one.ids)
        assert torch.equal(targets.ownership[i], wanted.ownership[0])


def build_batches(builder, samples, draws):
    plan = builder.plan_batches(samples, draws, draws % 8)
    return list(builder.split_batches(plan, builder.build_arrays(plan)))


def list_tensors(batch):
    return [getattr(record, field.name) for record in batch[:2] for field in fields(record)]


@pytest.mark.parametrize("key", ["hex8_3p", "square8_2p", "hexagonal_4p"])
def test_padded_batches_have_one_shape_and_the_losses_and_gradients_of_plain_ones(tmp_path, key):
    shard(tmp_path, games(key, 2), key=key)
    samples = all_samples(tmp_path, key=key)
    plain, padding = (BatchTensorBuilder(ConfigKey.parse(key), CPU) for _ in range(2))
    padding.pads = True
    # For each list, a batch has the two samples with the most entries in it.
    everything = np.arange(len(samples))[None]
    sizes = np.diff(plain.plan_batches(samples, everything, 0 * everything).starts[0])
    draws = sizes.argsort()[:, -2:]
    assert sizes.max(1).all()

    torch.manual_seed(1)
    net = Net(ConfigKey.parse(key), "1x8")
    padded_batches = build_batches(padding, samples, draws)
    assert len({tuple(tensor.shape for tensor in list_tensors(batch)) for batch in padded_batches}) == 1
    for pair in zip(build_batches(plain, samples, draws), padded_batches, strict=True):
        results = []
        for inputs, targets, starts in pair:
            np.testing.assert_array_equal(starts, sample_offsets(inputs))
            losses = compute_losses(net(inputs, auxiliary=True), inputs, targets, ownership_weight=1, score_weight=1)
            results.append((losses.policy, losses.total, torch.autograd.grad(losses.total, list(net.parameters()))))
        torch.testing.assert_close(*results)


def test_padded_lists_grow_for_a_batch_that_needs_more_and_never_shrink(made):
    key, samples = made
    builder = assembler_of(key)
    builder.pads = True
    by_size = np.diff(samples.legal.offsets).argsort()
    shortest, longest = (np.full((1, 4), by_size[end]) for end in (0, -1))
    lengths = [len(build_batches(builder, samples, draws)[0][0].ids) for draws in (shortest, longest, shortest)]
    assert lengths[0] < lengths[1] == lengths[2]


@pytest.mark.parametrize("fault", ["", "no driver", "no memory", "wrong result"])
def test_a_gpu_builds_the_batches_of_a_cpu_or_hands_over_with_a_warning(made, monkeypatch, caplog, fault):
    """The GPU is `cpu:0`, for which the builder also allocates many workers; here they run in reverse order."""
    key, samples = made
    gpu = torch.device("cpu", 0)
    launches = []

    class Call(tensors.KernelCall):
        def launch(self, count):
            if self._device != gpu:
                return super().launch(count)
            launches.append(count)
            if fault.startswith("no"):
                raise CudaError(fault) if fault == "no driver" else torch.OutOfMemoryError(fault)
            for worker in reversed(range(count)):
                self._entry(worker, worker + 1, *self._cpu_arguments)
            self._tensors[-1].ids[0, 0] += fault == "wrong result"
            return None

    monkeypatch.setattr(tensors, "KernelCall", Call)
    monkeypatch.setattr(tensors, "GPU_SCRATCH_BYTES", 40_000)
    builder, cpu_builder = BatchTensorBuilder(ConfigKey.parse(key), gpu), assembler_of(key)
    builder.builds_on_gpu = builder.pads = cpu_builder.pads = True
    for draws in np.arange(48).reshape(2, 3, 8):
        found, expected = (map(list_tensors, build_batches(each, samples, draws)) for each in (builder, cpu_builder))
        torch.testing.assert_close(list(found), list(expected), rtol=0, atol=0)
    assert len(launches) == (1 if fault else 2)
    assert 1 < launches[0] < 24
    assert [record.fallback for record in caplog.records] == ["NoCudaKernels"] * bool(fault)


@pytest.mark.parametrize("board_type", ["hex8", "square8", "hexagonal"])
def test_all_symmetries_are_drawn_equally_often(board_type):
    drawn = assembler_of(f"{board_type}_2p").draw_symmetries(2000, np.random.default_rng(1))
    counts = np.bincount(drawn)
    assert len(counts) == len(Board.of(board_type).symmetries)
    assert counts.min() > 0.7 * 2000 / len(counts)
