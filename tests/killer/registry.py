"""A registry whose users are killed at every touch of the disk, one after another.

Operations are register, install, first (the first install), restore, and race, in which three processes register and
install at once and nobody is killed. Planted bugs are in_place (files are written where they stand) and backup_again
(an install that is done again makes the backup again).

A child is forked, and an audit hook kills it with SIGKILL before its n-th open, rename, link, removal, fsync or SQLite
connection below the folder. Then the state is looked at, and `repair` or the same call again, in turn, must finish it.
"""

import argparse
import os
import shutil
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from pathlib import Path
from unittest import mock

import torch

from ringrift_core.registry import model_files, model_registry
from ringrift_core.registry.model_files import file_sha256
from ringrift_core.registry.model_registry import ModelRegistry
from tests.killer import Line, say
from tests.killer.processes import die, exit_code, fork
from tests.unit.registry.nets import KEY, NOW, SavedNet, family, saved_net

EVENTS = {"open", "os.rename", "os.symlink", "os.link", "os.remove", "os.mkdir", "sqlite3.connect"}
POINTS_MAX = 200
SIZE = "1x8"  # the registry touches the disk equally often for a net of any size
RACERS, NETS_EACH = 3, 4
# what a kill may leave, all of which `repair` takes away
HARMLESS = {"UNFINISHED_INSTALL", "LEFTOVER", "UNKNOWN_BLOB", "DANGLING_LINK"}


OPERATIONS: dict[str, Callable[[ModelRegistry, list[SavedNet]], object]] = {
    "register": lambda registry, nets: registry.register(nets[2].path, NOW),
    "install": lambda registry, _nets: registry.install(KEY, 3, NOW, "third"),
    "first": lambda registry, _nets: registry.install(KEY, 1, NOW, "first"),
    "restore": lambda registry, _nets: registry.restore_backup(KEY, NOW, "worse"),
}


def prepare(root: Path, nets: list[SavedNet], operation: str) -> None:
    """A registry before the operation."""
    registry = ModelRegistry(root)
    for net in nets[: 2 if operation == "register" else 3]:
        registry.register(net.path, NOW)
    if operation != "first":
        registry.install(KEY, 1, NOW, "first")
        registry.install(KEY, 2, NOW, "second")


def die_at(point: int, root: Path, report: int) -> None:
    """From now on the n-th touch of the disk is the last; where it was is written to `report`."""
    left = [point]

    def touched(what: str) -> None:
        left[0] -= 1
        if not left[0]:
            os.write(report, what.encode())
            die()

    def hook(event: str, arguments: tuple[object, ...]) -> None:
        if event in EVENTS and any(str(root) in str(argument) for argument in arguments):
            touched(event)

    fsync = os.fsync

    def counted_fsync(handle: int) -> None:
        touched("fsync")
        fsync(handle)

    mock.patch.object(os, "fsync", counted_fsync).start()
    sys.addaudithook(hook)


def killed(call: Callable[[], object], point: int, root: Path) -> str | None:
    """Where a child that does `call` was killed; None when it came to its end."""
    reader, writer = os.pipe()

    def live() -> None:
        die_at(point, root, writer)
        call()

    child = fork(live)
    os.close(writer)
    with os.fdopen(reader) as report:
        where = report.read()
    code = exit_code(child)
    assert code <= 0, "the operation failed by itself"
    return where if code else None


def look(registry: ModelRegistry) -> Line:
    """What stands on the disk and in the index."""
    production = registry.production(KEY)
    return {
        "canonical": file_sha256(registry.files.canonical_path(KEY)),
        "backup": file_sha256(registry.files.backup_path(KEY)),
        "production": None if production is None else production.sha256,
        "versions": [version.sha256 for version in registry.versions(KEY)],
        "best": file_sha256(registry.files.best_symlink_path(KEY)),
        "faults": [finding.fault.name for finding in registry.check()],
    }


def kill_everywhere(folder: Path, operation: str) -> list[str]:
    """One registry after another, each killed one touch later; returns the faults."""
    nets = family(folder, 3, SIZE)
    template, wanted, root = folder / "template", folder / "wanted", folder / "models"
    prepare(template, nets, operation)
    shutil.copytree(template, wanted, symlinks=True)
    OPERATIONS[operation](ModelRegistry(wanted), nets)
    begin, end = look(ModelRegistry(template)), look(ModelRegistry(wanted))
    faults = [f"{operation} without a kill: {fault}" for fault in end["faults"]]
    for point in range(1, POINTS_MAX):
        shutil.rmtree(root, ignore_errors=True)
        shutil.copytree(template, root, symlinks=True)
        registry = ModelRegistry(root)
        where = killed(lambda: OPERATIONS[operation](registry, nets), point, root)  # noqa: B023 - called at once
        if where is None:
            break
        left = look(registry)
        if point % 2:
            registry.repair(NOW)
        production = registry.production(KEY)
        # a finished restoring is undone by another one; what is installed may be installed again
        if operation != "restore" or production is None or production.sha256 != end["production"]:
            OPERATIONS[operation](registry, nets)
        registry.repair(NOW)  # what is left then is leftovers
        wrong = faults_of(begin, left, look(registry), end)
        say({"operation": operation, "kill": point, "where": where, "left": left["faults"], "faults": wrong})
        faults += [f"{operation}, killed at {where}: {fault}" for fault in wrong]
    return faults


def faults_of(begin: Line, left: Line, finished: Line, wanted: Line) -> list[str]:
    """What is wrong with what a kill has left, and with what was made of that."""
    found = set(left["faults"])
    excused = HARMLESS | ({"UNEXPECTED_CANONICAL"} if "UNFINISHED_INSTALL" in found else set())
    strange = [name for name in begin if name != "faults" and left[name] not in (begin[name], wanted[name])]
    return [
        *(f"{name} is neither as before nor as wanted" for name in strange),
        *(f"the check finds {fault}" for fault in sorted(found - excused)),
        *(f"{name} differs in the end" for name in wanted if finished[name] != wanted[name]),
    ]


def race(folder: Path) -> list[str]:
    """Three processes register the same and their own nets in one registry that nobody has made yet."""
    own = [[saved_net(folder, 10 + 10 * racer + i, size=SIZE) for i in range(NETS_EACH)] for racer in range(RACERS)]
    shared = family(folder, 3, SIZE)

    def racer(nets: list[SavedNet]) -> None:
        registry = ModelRegistry(folder / "models")
        for net in [*shared, *nets]:
            registry.install(KEY, registry.register(net.path, NOW).version, NOW, "race")

    children = [fork(partial(racer, nets)) for nets in own]
    assert [exit_code(child) for child in children] == [0] * RACERS
    registry = ModelRegistry(folder / "models")
    found, numbers = look(registry), [version.version for version in registry.versions(KEY)]
    digests = {net.sha256 for nets in [shared, *own] for net in nets}
    wrong = {
        "nets are missing": set(found["versions"]) != digests,
        f"the versions are {numbers}": numbers != list(range(1, len(shared) + RACERS * NETS_EACH + 1)),
        "the files are not the production net": not found["canonical"] == found["production"] == found["best"],
        f"the check finds {found['faults']}": found["faults"],
    }
    return [f"race: {fault}" for fault, holds in wrong.items() if holds]


def write_in_place(path: Path, content: bytes, before: Callable[[], None] = lambda: None) -> None:
    """A planted bug: no temporary file."""
    before()
    path.parent.mkdir(exist_ok=True)
    with path.open("wb") as file:
        file.write(content[: len(content) // 2])
        file.flush()
        os.fsync(file.fileno())
        file.write(content[len(content) // 2 :])


PLANTED: dict[str, AbstractContextManager[object]] = {
    "in_place": mock.patch.object(model_files, "write_verified", write_in_place),
    # the canonical file never looks as if it was in place already
    "backup_again": mock.patch.object(model_registry, "file_content_equals", return_value=False),
    "": nullcontext(),
}


def options(parser: argparse.ArgumentParser) -> None:
    """The options of this kind."""
    parser.add_argument("--operation", nargs="+", choices=[*OPERATIONS, "race"], default=[*OPERATIONS, "race"])
    parser.add_argument("--planted", choices=[*filter(None, PLANTED)], default="")


def run(asked: argparse.Namespace) -> Line:
    """All operations in one process: most of the time goes into starting it."""
    torch.set_num_threads(1)
    if asked.planted:
        EVENTS.clear()  # what is left is fsync, which is enough for these bugs
    faults = []
    with PLANTED[asked.planted]:
        for operation in asked.operation:
            (folder := asked.folder / operation).mkdir()
            faults += race(folder) if operation == "race" else kill_everywhere(folder, operation)
    return {"operations": asked.operation, "faults": faults}
