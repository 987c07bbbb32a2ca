"""A training run as one file, from which it resumes on another machine (docs/formats/training.md).

The file is a ZIP archive without compression: a header, and the files of the run that do not depend on the machine.
Nothing here needs torch.
"""

import shutil
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated, Literal
from zipfile import ZIP_STORED, BadZipFile, ZipFile

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from ringrift_core.errors import StorageError
from ringrift_core.storage import COPY_BYTES, make_folder
from ringrift_core.training.run_files.run_folder import (
    METRICS_FILE,
    RUN_FILE,
    SAVED_FILE,
    STATE_FILE,
    WINDOW_FILE,
)

HEADER_FILE = "copy.json"
HEADER_BYTES_MAX = 4096
ARCHIVED_FILES = (RUN_FILE, WINDOW_FILE, STATE_FILE, SAVED_FILE, METRICS_FILE)


class RunArchiveHeader(BaseModel):
    """The header of an archive: whose run it is, and how far it has come."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    form: Literal["ringrift.run-copy/1"] = "ringrift.run-copy/1"
    job: Annotated[str, Field(min_length=1, max_length=100)]
    game: Annotated[str, Field(max_length=100)]
    step: Annotated[int, Field(ge=1, lt=1 << 31)]


def estimate_archive_bytes_max(folder: Path) -> int:
    """Return the largest possible size of an archive of the run in a folder.

    Raises StorageError if a file is missing.
    """
    with _as_storage_errors(folder):
        return sum((folder / name).stat().st_size for name in ARCHIVED_FILES) + 2 * HEADER_BYTES_MAX


def pack_run(folder: Path, target: Path, header: RunArchiveHeader) -> None:
    """Write an archive of the run in a folder, which may be running. Raises StorageError if a file is missing."""
    with _as_storage_errors(target), ZipFile(target, "w", ZIP_STORED) as archive:
        archive.writestr(HEADER_FILE, header.model_dump_json())
        for name in ARCHIVED_FILES:
            archive.write(folder / name, name)


def read_archive_header(path: Path) -> RunArchiveHeader:
    """Read the header of an archive. Raises StorageError if the file is not a run archive."""
    with _open_checked_archive(path) as archive:
        return RunArchiveHeader.model_validate_json(archive.read(HEADER_FILE))


def unpack_run(path: Path, folder: Path) -> None:
    """Write the files in an archive to a folder. Raises StorageError if the file is not a run archive."""
    make_folder(folder)
    with _open_checked_archive(path) as archive:
        for name in ARCHIVED_FILES:
            with archive.open(name) as source, (folder / name).open("wb") as file:
                shutil.copyfileobj(source, file, COPY_BYTES)


@contextmanager
def _open_checked_archive(path: Path) -> Iterator[ZipFile]:
    """Open an untrusted archive. It must have exactly the expected files, none larger than the archive itself."""
    with _as_storage_errors(path), ZipFile(path) as archive:
        members = archive.infolist()
        size = path.stat().st_size
        is_complete = sorted(member.filename for member in members) == sorted((HEADER_FILE, *ARCHIVED_FILES))
        is_plain = all(member.compress_type == ZIP_STORED and member.file_size <= size for member in members)
        if not is_complete or not is_plain or archive.getinfo(HEADER_FILE).file_size > HEADER_BYTES_MAX:
            raise StorageError("not a training run archive", path=path)
        yield archive


@contextmanager
def _as_storage_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise StorageError(f"{error.filename or path} cannot be copied ({error.strerror})", path=path) from error
    except (BadZipFile, zlib.error, EOFError, LookupError, NotImplementedError, RuntimeError, ValidationError) as error:
        raise StorageError("damaged, or not a training run archive", path=path) from error
