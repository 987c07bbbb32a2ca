"""WindowCache: keeps what a run has read and replayed, so that it does so only once if its memory allows."""

from collections.abc import Hashable
from dataclasses import fields, is_dataclass
from threading import Lock

import numpy as np


class WindowCache[Key: Hashable, Value]:
    """Keeps the first values that fit its size; any thread may use it.

    It never evicts: a run goes through its whole window in random order, so no value is likelier to be needed next.
    """

    def __init__(self, size_bytes: int) -> None:
        self.size_bytes = size_bytes
        self._free_bytes = size_bytes
        self._values: dict[Key, Value] = {}
        self._lock = Lock()

    def get(self, key: Key) -> Value | None:
        """Return the value of a key, or None if it is not kept."""
        return self._values.get(key)

    def offer(self, key: Key, value: Value) -> None:
        """Keep a value if its arrays still fit."""
        value_bytes = count_array_bytes(value)
        with self._lock:
            if key not in self._values and value_bytes <= self._free_bytes:
                self._values[key] = value
                self._free_bytes -= value_bytes


def count_array_bytes(value: object) -> int:
    """The size of an array, or of all arrays in nested dataclasses."""
    if is_dataclass(value):
        return sum(count_array_bytes(getattr(value, field.name)) for field in fields(value))
    return value.nbytes if isinstance(value, np.ndarray) else 0
