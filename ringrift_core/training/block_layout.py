"""BufferLayout: where the arrays of a batch lie in one block of bytes, so that a single copy moves all of them."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from math import prod
from typing import Any, Self

import numpy as np
import numpy.typing as npt

ALIGNED_BYTES = 64  # each array begins at a multiple of it


@dataclass(frozen=True, slots=True)
class ArraySpan:
    """The place of an array in a block."""

    dtype: str
    shape: tuple[int, ...]
    first: int  # byte

    @property
    def end(self) -> int:
        """The byte after the last one."""
        return self.first + prod(self.shape) * np.dtype(self.dtype).itemsize


@dataclass(frozen=True)
class BufferLayout:
    """The places of all arrays, by name, one after the other."""

    spans: Mapping[str, ArraySpan]

    @classmethod
    def from_arrays(cls, arrays: Mapping[str, npt.NDArray[Any]]) -> Self:
        """A layout with room for these arrays."""
        return cls.from_shapes({name: (it.dtype.str, it.shape) for name, it in arrays.items()})

    @classmethod
    def from_shapes(cls, shapes: Mapping[str, tuple[str, tuple[int, ...]]]) -> Self:
        """A layout for arrays of these types and shapes."""
        spans, first = {}, 0
        for name, (dtype, shape) in shapes.items():
            spans[name] = span = ArraySpan(dtype, tuple(shape), first)
            first = -(-span.end // ALIGNED_BYTES) * ALIGNED_BYTES
        return cls(spans)

    @cached_property
    def size_bytes(self) -> int:
        """The size of the block."""
        return max((it.end for it in self.spans.values()), default=0)

    def array_views(self, block: npt.NDArray[np.uint8]) -> dict[str, npt.NDArray[Any]]:
        """The arrays in a block, sharing its memory."""
        return {name: block[it.first : it.end].view(it.dtype).reshape(it.shape) for name, it in self.spans.items()}

    def to_json(self) -> bytes:
        """The JSON form."""
        return json.dumps({name: (it.dtype, it.shape) for name, it in self.spans.items()}).encode()

    @classmethod
    def from_json(cls, content: bytes) -> Self:
        """Read the JSON form, which another process of the same run has written."""
        return cls.from_shapes(json.loads(content))
