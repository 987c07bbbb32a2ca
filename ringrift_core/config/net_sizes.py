"""The versions and sizes of nets. A size is a name such as `nano`, or BLOCKSxCHANNELS such as `4x48`."""

import re
from unicodedata import normalize

NET_VERSION = 2  # the newest one (docs/design/net.md#versions)
NAMED_SIZES = {  # blocks and channels, the smallest first
    "nano": (4, 32),
    "micro": (6, 64),
    "small": (10, 128),
    "base": (15, 192),
    "large": (20, 256),
    "huge": (40, 256),
}
BLOCKS_MAX = 60
CHANNELS_MIN = 8
CHANNELS_MAX = 384  # the largest checkpoint stays below 1 GiB
CUSTOM_SIZE = re.compile(r"([0-9]{1,6}) ?[x*\u00d7] ?([0-9]{1,6})")
CUSTOM_SIZES = f"BLOCKSxCHANNELS from 1x{CHANNELS_MIN} to {BLOCKS_MAX}x{CHANNELS_MAX}"
SIZE_CHOICES = f"{', '.join(NAMED_SIZES)} or {CUSTOM_SIZES}"


def parse_net_size(text: str) -> tuple[int, int]:
    """The blocks and channels of a size; ValueError names the valid sizes."""
    word = normalize("NFKC", text).strip().lower()
    if word in NAMED_SIZES:
        return NAMED_SIZES[word]
    if match := CUSTOM_SIZE.fullmatch(word):
        blocks, channels = map(int, match.groups())
        if 1 <= blocks <= BLOCKS_MAX and CHANNELS_MIN <= channels <= CHANNELS_MAX:
            return blocks, channels
    raise ValueError(f"unknown net size {text[:80]!r}; choose from {SIZE_CHOICES}")


def normalize_size(text: str) -> str:
    """Return the canonical spelling of a size: `4 X 32` becomes `nano`. Raises ValueError if it is invalid."""
    blocks, channels = parse_net_size(text)
    names = (name for name, shape in NAMED_SIZES.items() if shape == (blocks, channels))
    return next(names, f"{blocks}x{channels}")


def can_grow(size: str, target: str) -> bool:
    """Whether the target is another size with at least as many blocks and channels."""
    old = parse_net_size(size)
    new = parse_net_size(target)
    return old != new and old[0] <= new[0] and old[1] <= new[1]


def list_larger_sizes(size: str) -> list[str]:
    """The named sizes to which a net can grow, the smallest first."""
    return [name for name in NAMED_SIZES if can_grow(size, name)]
