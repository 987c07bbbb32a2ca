"""Deletes shards from this node, but none that a training here still reads."""

import re
from collections.abc import Iterable
from contextlib import suppress

from managers.runtime.node_folder import NodeFolder
from p2p.exchange.download_installer import target_of
from p2p.exchange.refs import Ref
from ringrift_core.selfplay.manifest import MANIFEST, STEM_DIGITS

STEMS = re.compile(f'"sha256": *"([0-9a-f]{{{STEM_DIGITS}}})')  # in the file of a window


def delete_shards(folder: NodeFolder, refs: Iterable[Ref]) -> int:
    """Delete shards and return the number of bytes that this frees; blocks on the disk.

    Those in the window of a training run stay, even if the run was stopped: it continues from its last saved state.
    """
    used, freed = set[str](), 0
    for path in folder.jobs.glob("*/run/**/window.json"):
        with suppress(OSError):
            used.update(STEMS.findall(path.read_text("utf-8", "replace")))
    for ref in refs:
        if ref.stem in used:
            continue
        path = target_of(folder, ref.sha256, "shard", ref.game)
        with suppress(OSError):  # a later pass tries again
            path.with_suffix(MANIFEST).unlink(missing_ok=True)  # first: without it a shard no longer counts as one
            path.unlink(missing_ok=True)
            freed += ref.size_bytes
    return freed
