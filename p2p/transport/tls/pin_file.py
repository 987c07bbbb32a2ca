"""Stores the public keys that a guest has pinned (key_pins.py), in `<data_dir>/identity/pins.json`."""

from collections.abc import Mapping
from pathlib import Path
from typing import Literal

from pydantic import ValidationError

from managers.state.records.base import Name, PublicKey, StateRecord
from p2p.auth.node_key import IDENTITY_FOLDER
from ringrift_core.errors import StorageError
from ringrift_core.storage import write_atomic

PINS_NAME = "pins.json"  # beside the node key


class StoredPins(StateRecord):
    """The public keys of the nodes that a guest contacts when it starts."""

    version: Literal[1] = 1
    keys: Mapping[Name, PublicKey]


def save_pins(data_dir: Path, keys: Mapping[str, str]) -> None:
    """Store public keys by node. A node whose folder has them uses TLS."""
    write_atomic(data_dir / IDENTITY_FOLDER / PINS_NAME, StoredPins(keys=keys).model_dump_json().encode())


def load_pins(data_dir: Path) -> Mapping[str, str] | None:
    """Return the stored public keys by node, or None if the node has not joined with pins.

    Raises StorageError for a damaged file.
    """
    path = data_dir / IDENTITY_FOLDER / PINS_NAME
    try:
        return StoredPins.model_validate_json(path.read_bytes()).keys
    except FileNotFoundError, NotADirectoryError:
        return None
    except (OSError, ValidationError) as error:
        raise StorageError(f"{path} is damaged or unreadable; join again with a new token and folder") from error
