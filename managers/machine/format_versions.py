"""Records and checks the format versions of those files in a data folder that have no version field.

Users' programs may reject a new field in these files (docs/formats/versions.md).
"""

import logging
from collections.abc import Mapping

from pydantic import BaseModel, ValidationError

from managers.machine.node_folder import NodeFolder
from managers.state.migrations.data_folder import migrate_data_folder
from ringrift_core.config.version import VERSION
from ringrift_core.errors import StorageError
from ringrift_core.storage import exists, read_bounded, write_atomic

BYTES_MAX = 1 << 16
FOLDER = "data/formats.json"  # its version is that of the folder as a whole
FILE_VERSIONS = {
    FOLDER: 2,
    "data/gpus.json": 1,
    "data/guests.txt": 1,
    "data/jobs/*/spec.json": 1,
    "data/rollback_history.json": 1,
    "data/spool/*/*.txt": 1,
    "data/withdrawn.json": 1,
    "identity/node.key": 1,
}

logger = logging.getLogger(__name__)


class FormatVersions(BaseModel):
    """The content of `data/formats.json`."""

    versions: Mapping[str, int]  # by path or pattern


def check_and_record_versions(folder: NodeFolder) -> None:
    """Check the versions in a locked folder, migrate the folder if that is due, and record today's versions.

    Raise StorageError if a newer release has changed a format, so that this one would misread or overwrite the file.
    """
    stored = _read_versions(folder)
    for name, version in stored.items():
        if version > FILE_VERSIONS.get(name, version):
            raise StorageError(
                f"{folder.root / name} has format version {version}, but RingRift {VERSION} reads only up to "
                f"{FILE_VERSIONS[name]}: upgrade this node"
            )

    if stored.get(FOLDER, 1) < FILE_VERSIONS[FOLDER]:
        migrate_data_folder(folder.root)

    versions = {**stored, **FILE_VERSIONS}
    if versions != stored:
        try:
            write_atomic(folder.formats_file, FormatVersions(versions=versions).model_dump_json(indent=1).encode())
        except StorageError as error:  # the next start tries again, so a full disk need not stop the node
            logger.warning("cannot record the format versions: %s", error)


def _read_versions(folder: NodeFolder) -> Mapping[str, int]:
    if not exists(folder.formats_file):
        return {}
    try:
        return FormatVersions.model_validate_json(read_bounded(folder.formats_file, BYTES_MAX)).versions
    except ValidationError:
        raise StorageError(
            f"{folder.formats_file} is damaged; delete it unless a release after {VERSION} has used this folder"
        ) from None
