"""Where the arrays of slots lie, and how Python reads and writes them. cuda_runner.py has the counterpart for a GPU."""

from typing import Any, Protocol

import numpy as np
import numpy.typing as npt

Array = npt.NDArray[Any]
Index = Any  # what numpy takes between brackets: an array of rows, a slice, or a tuple of these


class Memory(Protocol):
    """Holds arrays that kernels can use."""

    def zeros(self, shape: tuple[int, ...], dtype: npt.DTypeLike) -> Any:  # noqa: ANN401 - an array or a tensor
        """Allocate an array."""

    def upload(self, values: Array) -> Any:  # noqa: ANN401
        """Return an array with these values."""

    def read(self, array: Any, index: Index) -> Array:  # noqa: ANN401
        """Return a copy of a part of an array."""

    def write(self, array: Any, index: Index, values: npt.ArrayLike) -> None:  # noqa: ANN401
        """Set a part of an array."""


class MainMemory:
    """Holds numpy arrays. The parts that were never written take no space."""

    def zeros(self, shape: tuple[int, ...], dtype: npt.DTypeLike) -> Array:
        """Allocate an array."""
        return np.zeros(shape, dtype)

    def upload(self, values: Array) -> Array:
        """Return the array itself."""
        return values

    def read(self, array: Array, index: Index) -> Array:
        """Return a copy of a part of an array."""
        return np.array(array[index])

    def write(self, array: Array, index: Index, values: npt.ArrayLike) -> None:
        """Set a part of an array."""
        array[index] = values
