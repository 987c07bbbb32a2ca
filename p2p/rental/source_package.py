"""Packs the RingRift that runs here into the source archive that rented machines install. Reads files.

The archive has the modules and the package data that pyproject.toml names, and the installer. It has no other file,
because users may have put secrets into example settings and units. Before machines are rented it also gets the compiled
CUDA kernels, so that no paid time goes into compiling them.
"""

import gzip
import hashlib
import io
import json
import sys
import tarfile
import tomllib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from types import MappingProxyType

from managers.runtime.child_processes import run_child_async
from ringrift_core.config.version import COMMIT_FILE, ROOT, read_commit
from ringrift_core.errors import CudaError, StorageError

PROJECT = "pyproject.toml"
INSTALLER = ("LICENSE", "README.md", "constraints.txt", PROJECT, "deploy/install_programs.sh", "deploy/bootstrap/*.sh")
SHARE = "share/ringrift"  # where an installation has the files that a checkout has beside its packages
PTX_COMMAND = (sys.executable, "-P", "-m", "ringrift_core.cuda_kernels")  # in a child, because a node loads no numba
PTX_TIMEOUT_S = 600.0
NO_FILES: Mapping[str, str] = MappingProxyType({})


@dataclass(frozen=True, slots=True)
class SourcePackage:
    """A gzipped tar archive and its SHA-256."""

    archive: bytes
    digest: str


async def compile_ptx_files() -> dict[str, str]:
    """Return the CUDA kernels by their path in the package. The first call takes minutes; raises CudaError."""
    try:
        result = await run_child_async(PTX_COMMAND, PTX_TIMEOUT_S, is_worker=True)
    except OSError as error:  # includes the timeout
        raise CudaError(f"cannot compile the CUDA kernels: {str(error) or 'timed out'}") from error
    if result.returncode:
        raise CudaError(result.stderr.strip().rpartition("\n")[2] or f"the compiler exited with {result.returncode}")
    return dict(json.loads(result.stdout))


def build_source_package(generated: Mapping[str, str] = NO_FILES) -> SourcePackage:
    """Pack this installation and the `generated` texts, by path. Raise StorageError if its files cannot be read."""
    try:
        files: dict[str, Path | str] = {**dict(_list_source_files()), **generated}
        archive = build_archive(dict(sorted(files.items())))
    except (OSError, metadata.PackageNotFoundError) as error:
        raise StorageError(f"cannot package this RingRift installation: {error}") from error
    return SourcePackage(archive, hashlib.sha256(archive).hexdigest())


def build_archive(files: Mapping[str, Path | str]) -> bytes:
    """A gzipped tar archive of source files or texts by name, with their commit; equal sources make equal archives."""
    packed = io.BytesIO()
    with (
        gzip.GzipFile(fileobj=packed, mode="wb", mtime=0) as file,
        tarfile.open(fileobj=file, mode="w", format=tarfile.PAX_FORMAT) as archive,
    ):
        for name, source in files.items():
            if isinstance(source, str):
                content = source.encode()
                is_program = False
            else:
                content = read_commit(source.parents[1]).encode() if name == COMMIT_FILE else source.read_bytes()
                if source.suffix == ".sh":
                    content = content.replace(b"\r\n", b"\n")  # a shell cannot run a script that Windows has saved
                is_program = source.suffix == ".sh" or bool(source.stat().st_mode & 0o100)  # installers may drop it
            header = tarfile.TarInfo(name)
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
