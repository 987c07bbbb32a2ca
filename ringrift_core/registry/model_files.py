"""Manages a registry's files: versions by digest, and for each configuration the canonical file, its backup and a link.

Every file is written under a temporary name, read back and compared, then renamed atomically. The canonical file, which
has the net in production, is a separate copy, never a link into the versions. The one that it replaces becomes the
backup without being copied. The caller decides which version is installed.
"""

import hashlib
import os
import secrets
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.original_data import is_original_net
from ringrift_core.storage import (
    TEMP_PREFIX,
    exists,
    fsync_folder,
    list_folder,
    make_folder,
    move_atomic,
    read_bounded,
    temporary_path,
    translate_write_errors,
    write_atomic,
)

SIZE_MAX = 1 << 30  # size limit of a net's file, as in nn/formats/checkpoint.py
SUFFIX = ".pth"


class ModelFiles:
    """The files below a registry's root folder."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.versions = root / "versions"
        self.backups = root / "backup"

    def blob_path(self, sha256: str) -> Path:
        """The path of a version's file."""
        return self.versions / f"{sha256}{SUFFIX}"

    def canonical_path(self, key: ConfigKey) -> Path:
        """The path of the net in production for a configuration."""
        return self.root / f"canonical_{key}{SUFFIX}"

    def backup_path(self, key: ConfigKey) -> Path:
        """The path of the backup: the canonical file before the current one."""
        return self.backups / f"canonical_{key}{SUFFIX}.bak"

    def best_symlink_path(self, key: ConfigKey) -> Path:
        """The path of the link to the canonical file."""
        return self.root / f"ringrift_best_{key}{SUFFIX}"

    def read_blob(self, sha256: str) -> bytes:
        """Read a version's file and check its digest. Raises StorageError if it is missing or damaged."""
        content = read_bounded(self.blob_path(sha256), SIZE_MAX)
        if hashlib.sha256(content).hexdigest() != sha256:
            raise StorageError(
                "damaged: its content does not match the digest in its name; delete it and "
                "register the net again from another copy",
                path=self.blob_path(sha256),
            )
        return content

    def add_blob(self, sha256: str, content: bytes) -> None:
        """Store the content of a version, unless its file already exists and is undamaged."""
        if file_sha256(self.blob_path(sha256)) != sha256:
            write_verified(self.blob_path(sha256), content)

    def move_in_blob(self, sha256: str, path: Path) -> None:
        """Move a file with the content of a version into the versions."""
        make_folder(self.versions)
        move_atomic(path, self.blob_path(sha256))

    def write_canonical(self, key: ConfigKey, content: bytes) -> None:
        """Create or replace the canonical file atomically; the file that it replaces becomes the backup."""
        self._back_up_old_service_net(self.canonical_path(key))
        write_verified(self.canonical_path(key), content, lambda: self._back_up_canonical(key))

    def _back_up_old_service_net(self, path: Path) -> None:
        """Copy a net of the original AI service, which uses the same file names, to where nothing replaces it."""
        if is_original_net(path):
            content = read_bounded(path, SIZE_MAX)
            name = f"{path.name.partition('.')[0]}-original-{hashlib.sha256(content).hexdigest()[:8]}{SUFFIX}"
            write_verified(self.backups / name, content)

    def _back_up_canonical(self, key: ConfigKey) -> None:
        """Make the canonical file the backup before it is replaced, by a hard link if possible."""
        canonical = self.canonical_path(key)
        backup = self.backup_path(key)
        if not exists(canonical):
            return
        make_folder(self.backups)
        self._back_up_old_service_net(backup)

        temporary = temporary_path(backup)
        if canonical.is_symlink() or not _try_hard_link(canonical, temporary):
            write_verified(backup, read_bounded(canonical, SIZE_MAX))
            return
        with translate_write_errors(backup):
            temporary.replace(backup)
            # After an interrupted call both names may link to one file, and then the rename does nothing.
            temporary.unlink(missing_ok=True)
        fsync_folder(self.backups)

    def link_to_canonical(self, key: ConfigKey) -> None:
        """Point the link to the canonical file atomically."""
        target = self.canonical_path(key).name
        if self.is_link_valid(key):
            return
        self._back_up_old_service_net(self.best_symlink_path(key))
        temporary = temporary_path(self.best_symlink_path(key))
        with translate_write_errors(self.best_symlink_path(key)):
            os.symlink(target, temporary)
            temporary.replace(self.best_symlink_path(key))
        fsync_folder(self.root)

    def is_link_valid(self, key: ConfigKey) -> bool:
        """True when the link exists and points to the canonical file by its plain name."""
        link = self.best_symlink_path(key)
        return link.is_symlink() and str(link.readlink()) == self.canonical_path(key).name

    def list_blobs(self) -> tuple[Path, ...]:
        """All files in the folder of versions, without leftovers."""
        return tuple(path for path in list_folder(self.versions) if not path.name.startswith(TEMP_PREFIX))

    def list_temp_files(self) -> tuple[Path, ...]:
        """Temporary files of killed writers."""
        folders = (self.root, self.versions, self.backups)
        return tuple(path for folder in folders for path in list_folder(folder) if path.name.startswith(TEMP_PREFIX))

    def remove_leftover(self, path: Path) -> None:
        """Delete a leftover, if it still exists."""
        with translate_write_errors(path):
            path.unlink(missing_ok=True)


def file_sha256(path: Path) -> str | None:
    """Return a file's SHA-256 in hex, or None if it is missing. Raises StorageError if it cannot be read."""
    try:
        with path.open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()
    except FileNotFoundError:
        return None
    except OSError as error:
        raise StorageError(f"cannot be read: {error.strerror}", path=path) from error


def write_verified(path: Path, content: bytes, before: Callable[[], None] = lambda: None) -> None:
    """Write a file under a temporary name, read it back, and only then rename it.

    `before` is called just before the rename. If a step up to the rename fails, StorageError is raised and the old file
    stays.
    """
    make_folder(path.parent)
    staged = path.with_name(f"{TEMP_PREFIX}{path.name}-{secrets.token_hex(4)}-staged")
    try:
        write_atomic(staged, content)
        is_intact = file_content_equals(staged, content)
        if is_intact:
            before()
            with translate_write_errors(path):
                staged.replace(path)
    finally:
        with suppress(OSError):
            staged.unlink(missing_ok=True)
    if not is_intact:
        raise StorageError("the data read back differs from the data written; check the disk and the memory", path=path)
    fsync_folder(path.parent)


def _try_hard_link(path: Path, name: Path) -> bool:
    """Give a file a second name. Return False on file systems that have no hard links."""
    try:
        os.link(path, name)
    except OSError:
        return False
    return True


def file_content_equals(path: Path, content: bytes) -> bool:
    """Whether a file exists and has exactly this content. This is much faster than comparing digests."""
    try:
        return path.stat().st_size == len(content) and read_bounded(path, len(content)) == content
    except FileNotFoundError:
        return False
