"""Checks a registry's files and index for faults, without changing anything."""

from collections.abc import Iterator

from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.registry.model_files import ModelFiles, file_sha256
from ringrift_core.registry.record_types import Fault, Finding, Stage
from ringrift_core.registry.sqlite_tables import RegistryIndex


def find_faults(files: ModelFiles, index: RegistryIndex) -> tuple[Finding, ...]:
    """Read every file and return all faults. A damaged index is reported alone."""
    problem = index.quick_check()
    if problem is not None:
        return (Finding(Fault.DAMAGED_INDEX, index.path, problem),)
    with index.read_transaction() as tables:
        versions = tables.versions()
        pending = tables.pending_installs()

    findings = [
        Finding(Fault.UNFINISHED_INSTALL, files.canonical_path(install.key), "reinstall the version, or call repair()")
        for install in pending
    ]
    findings += _check_blobs(files, {version.sha256 for version in versions})

    production = {version.key: version.sha256 for version in versions if version.stage is Stage.PRODUCTION}
    for key in CONFIG_KEYS:
        findings += _check_production_file(files, key, production.get(key))
    findings += [Finding(Fault.LEFTOVER, path, "repair() removes it") for path in files.list_temp_files()]
    return tuple(findings)


def _check_blobs(files: ModelFiles, indexed_digests: set[str]) -> Iterator[Finding]:
    for sha256 in sorted(indexed_digests):
        path = files.blob_path(sha256)
        digest = file_sha256(path)
        if digest is None:
            yield Finding(Fault.MISSING_BLOB, path, "register the net again from another copy")
        elif digest != sha256:
            yield Finding(Fault.DAMAGED_BLOB, path, "delete it and register the net again from another copy")
    for path in files.list_blobs():
        if path.stem not in indexed_digests:
            yield Finding(Fault.UNKNOWN_BLOB, path, "call repair() to register the file if it is intact")


def _check_production_file(files: ModelFiles, key: ConfigKey, production: str | None) -> Iterator[Finding]:
    canonical = files.canonical_path(key)
    link = files.best_symlink_path(key)
    canonical_digest = file_sha256(canonical)
    if canonical_digest != production:
        if canonical_digest is None:
            yield Finding(Fault.MISSING_CANONICAL, canonical, "repair() recreates it")
        else:
            expected = "no version" if production is None else production[:16]
            yield Finding(
                Fault.UNEXPECTED_CANONICAL, canonical,
                f"its digest is {canonical_digest[:16]}, but the production version is {expected}: register and "
                "install it, or install the production version again",
            )  # fmt: skip
    if (canonical_digest is not None or link.is_symlink()) and not (files.is_link_valid(key) and canonical_digest):
        yield Finding(Fault.DANGLING_LINK, link, "repair() sets it")
