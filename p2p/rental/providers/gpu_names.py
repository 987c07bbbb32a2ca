"""Compares the names of GPUs as people, providers and nvidia-smi spell them."""

import re

BRANDS = frozenset({"NVIDIA", "GEFORCE"})
CAPITALIZED = frozenset({"TI", "TESLA", "TITAN"})


def normalize_gpu_name(name: str) -> str:
    """The usual short spelling: `nvidia-geforce-rtx3080ti` becomes `RTX 3080 Ti`."""
    spaced = re.sub(r"[RG]TX|(?<=\d)TI", r" \g<0> ", name.upper())
    words = [word for word in re.findall("[A-Z0-9]+", spaced) if word not in BRANDS]
    return " ".join(word.capitalize() if word in CAPITALIZED else word for word in words) or name


def is_same_gpu(one: str, other: str) -> bool:
    """Whether two names differ only in their spelling."""
    return normalize_gpu_name(one).replace(" ", "") == normalize_gpu_name(other).replace(" ", "")
