"""Packs the RingRift that runs here into the source archive that rented machines install. Reads files.

The archive has the modules and the package data that pyproject.toml names, and the installer. It has no other file,
because users may have put secrets into example settings and units.
"""

import gzip
import hashlib
import io
import tarfile
import tomllib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path

from ringrift_core.config.version import COMMIT_FILE, ROOT, read_commit
from ringrift_core.errors import StorageError

PROJECT = "pyproject.toml"
INSTALLER = ("LICENSE", "README.md", "constraints.txt", PROJECT, "deploy/install_programs.sh", "deploy/bootstrap/*.sh")
SHARE = "share/ringrift"  # where an installation has the files that a checkout has beside its packages


@dataclass(frozen=True, slots=True)
class SourcePackage:
    """A gzipped tar archive and its SHA-256."""

    archive: bytes
    digest: str


def build_source_package() -> SourcePackage:
    """Pack this installation. Raise StorageError if its files cannot be read."""
    try:
        archive = build_archive(dict(_list_source_files()))
    except (OSError, metadata.PackageNotFoundError) as error:
        raise StorageError(f"cannot package this RingRift installation: {error}") from error
    return SourcePackage(archive, hashlib.sha256(archive).hexdigest())


def build_archive(files: Mapping[str, Path]) -> bytes:
    """A gzipped tar archive of source files by name, with their commit; equal sources make equal archives."""
    packed = io.BytesIO()
    with (
        gzip.GzipFile(fileobj=packed, mode="wb", mtime=0) as file,
        tarfile.open(fileobj=file, mode="w", format=tarfile.PAX_FORMAT) as archive,
    ):
        for name, path in files.items():
            content = read_commit(path.parents[1]).encode() if name == COMMIT_FILE else path.read_bytes()
            header = tarfile.TarInfo(name)
            is_program = path.suffix == ".sh" or path.stat().st_mode & 0o100  # installers may drop the mode
            header.size = len(content)
            header.mode = 0o755 if is_program else 0o644
            archive.addfile(header, io.BytesIO(content))
    return packed.getvalue()


def _list_source_files() -> Iterator[tuple[str, Path]]:
    top = _find_project_root()
    setup = tomllib.loads((top / PROJECT).read_text(encoding="utf-8"))["tool"]["setuptools"]
    modules = [f"{package.rstrip('*')}/**/*.py" for package in setup["packages"]["find"]["include"]]
    data = [
        f"{name.replace('.', '/')}/{pattern}"
        for name, patterns in setup["package-data"].items()
        for pattern in patterns
    ]
    for base, patterns in ((ROOT, modules + data), (top, INSTALLER)):
        for path in sorted(path for pattern in patterns for path in base.glob(pattern) if path.is_file()):
            yield path.relative_to(base).as_posix(), path


def _find_project_root() -> Path:
    """The folder with pyproject.toml and deploy/."""
    if (ROOT / "deploy").is_dir() and (ROOT / PROJECT).is_file():
        return ROOT
    for file in metadata.files("ringrift") or ():
        if file.match(f"{SHARE}/{PROJECT}"):
            return Path(file.locate()).resolve().parent
    raise FileNotFoundError(f"{SHARE}/{PROJECT} is not installed")
