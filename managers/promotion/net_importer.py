"""NetImporter: registers nets that people submit or other nodes send; a child process reads those not yet verified.

A request can name only files under the node's `models/`, and what net_resolver.py finds.
"""

import asyncio
import os
import re
import sys
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from pathlib import Path

from pydantic import ValidationError

from managers.machine.node_folder import NodeFolder
from managers.promotion.net_resolver import UnknownNetError, bundled_net_name, list_known_nets, resolve_net
from managers.promotion.net_versions import NetVersionResolver
from managers.runtime.child_processes import run_child
from managers.state.cluster_state import ClusterState
from managers.state.ports import NO_INPUTS, JobInputs
from ringrift_core.errors import InvalidArgumentError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.formats.file_types import needs_conversion
from ringrift_core.players.names import EXPERT, EXPERTS, expert_net_path
from ringrift_core.registry import ModelRegistry
from ringrift_core.registry.checkpoint_import import ADAPT, RECHECK, AdmittedNet, register_verified_net
from ringrift_core.registry.model_files import SIZE_MAX, file_sha256
from ringrift_core.storage import stat_if_exists

COMMAND = (sys.executable, "-P", "-m", "ringrift_core.registry")
VERSION = re.compile("versions/([0-9a-f]{64})[.]pth")  # a net of the registry, below `models/`
HOLDERS_MAX = 100  # for how many of the latest nets the offering node is remembered
CONVERSIONS_MAX = 100  # how many conversions are remembered
READ_S = 180.0  # timeout for reading one net; importing torch takes most of it on a busy machine
TEXT_CHARS_MAX = 500


class NetImporter:
    """Admits nets to the registry of a node."""

    def __init__(
        self,
        folder: NodeFolder,
        clock: Callable[[], float],
        command: Sequence[str] = COMMAND,
        inputs: JobInputs = NO_INPUTS,
        is_read: Callable[[str], bool] = lambda _: False,
        get_state: Callable[[], ClusterState] | None = None,
    ) -> None:
        """Create an importer for a node's folder.

        `clock` returns unix seconds. `command` starts the child process, with its arguments appended. `is_read(digest)`
        returns whether another node has read that net in full. With `get_state`, nets are also found by name, and are
        refused if some members could not read them.
        """
        self._get_state = get_state
        self._folder = folder
        self._clock = clock
        self._command = tuple(command)
        self._is_read = is_read
        self._lock = asyncio.Lock()
        self.inputs = inputs
        self._holders: dict[str, str] = {}
        self._conversions: dict[str, str] = {}  # digests of standard checkpoints, by that of the original file

    def remember_source_node(self, model_path: str, node: str | None) -> None:
        """Remember which node to ask first for a net, if `model_path` names the net by its digest."""
        match = VERSION.search(model_path)
        if match is None or node is None:
            return
        self._holders[match[1]] = node
        while len(self._holders) > HOLDERS_MAX:
            del self._holders[next(iter(self._holders))]

    async def locate_and_convert(self, model_path: str, key: ConfigKey | None = None) -> tuple[Path, str]:
        """Return the path and digest of the net that a request names. A net named by digest need not be here yet.

        A net in another format is converted first, because tickets and other nodes know it by its final digest. Raises
        InvalidArgumentError if that fails or the path is outside `models/`, and StorageError if the file is missing.
        """
        path, sha256 = await self.locate(model_path, key)
        if await asyncio.to_thread(lambda: path.exists() and needs_conversion(path)):
            try:
                sha256 = await self._run_in_thread_locked(self._convert_checkpoint, path, key)
            except StorageError as error:
                raise InvalidArgumentError(str(error)) from error
            path = self._folder.net(sha256)
        return path, sha256

    async def locate(self, model_path: str, key: ConfigKey | None = None) -> tuple[Path, str]:
        """Return the path and digest of the net that a request names, without converting or registering it."""
        return await asyncio.to_thread(self._locate_file, model_path, key)

    async def register(self, model_path: str, key: ConfigKey) -> AdmittedNet:
        """Register a net that is inside `models/`.

        Raises InvalidArgumentError or StorageError if the file is not a net for this configuration.

        A net that is named by its digest is fetched from other nodes if it is not here. Nets are read one at a time,
        because a reader takes a thread, hundreds of megabytes and some seconds, which the learning loop needs. So a
        reader continues when its caller is cancelled, and the next one waits: it may find that the net is registered.
        """
        model_path = await asyncio.to_thread(self._resolve_name, model_path, key)
        await self._fetch_missing(model_path, key)
        return await self._run_in_thread_locked(self._register_file, model_path, key)

    async def register_bundled(self, key: ConfigKey, name: str = EXPERT) -> AdmittedNet:
        """Register a game's bundled net, which needs no child process. Raises StorageError if that fails."""
        return await self._run_in_thread_locked(self._register_bundled_file, key, name)

    async def register_upload(self, path: Path, key: ConfigKey | None) -> AdmittedNet:
        """Register an uploaded file, of any game if `key` is None. Raises StorageError if it is not a usable net."""
        return await self._run_in_thread_locked(self._read_in_subprocess, path, key)

    async def revalidate(self, sha256: str, key: ConfigKey) -> None:
        """Read a registered net again. Raises StorageError if it is unusable."""
        await self._run_in_thread_locked(self._read_in_subprocess, self._folder.net(sha256), key, RECHECK)

    async def adapt_to_game(self, sha256: str, made_for: ConfigKey, key: ConfigKey) -> AdmittedNet:
        """Adapt a net of the related configuration `made_for` to the configuration `key`, and register the result."""
        model_path = model_path_for_digest(sha256)
        await self._fetch_missing(model_path, made_for)
        path = resolve_model_path(self._folder, model_path)
        return await self._run_in_thread_locked(self._read_in_subprocess, path, key, ADAPT)

    async def _fetch_missing(self, model_path: str, key: ConfigKey) -> None:
        missing_digest = await asyncio.to_thread(missing_net_digest, self._folder, model_path)
        if missing_digest is not None:
            await self.inputs.fetch_net(str(key), missing_digest, self._holders.get(missing_digest))

    async def _run_in_thread_locked[T](self, read: Callable[..., T], *arguments: object) -> T:
        """Run one read at a time in a thread.

        The lock is held until the thread ends, even if the caller is cancelled.
        """
        await self._lock.acquire()
        reading = asyncio.get_running_loop().run_in_executor(None, read, *arguments)
        reading.add_done_callback(self._release_lock)
        return await asyncio.shield(reading)

    def _release_lock[T](self, reading: asyncio.Future[T]) -> None:
        self._lock.release()
        if not reading.cancelled():
            reading.exception()  # keeps asyncio from logging the error if the caller is gone

    def _resolve_name(self, model_path: str, key: ConfigKey | None) -> str:
        """Translate a net's name into its `model_path`. Paths of files and unknown names are returned unchanged."""
        is_file = model_path not in EXPERTS and os.path.isfile(self._folder.models / model_path)
        if self._get_state is None or is_file or VERSION.search(model_path):
            return model_path

        state = self._get_state()
        registry = ModelRegistry(self._folder.models)
        nets = []
        for learner in state.learners.values() if key is None else [state.learner(str(key))]:
            nets += list_known_nets(learner, NetVersionResolver(learner, registry).generations)

        bundled_name = None if key is None else bundled_net_name(nets, model_path)
        if bundled_name:
            return bundled_name
        try:
            return model_path_for_digest(resolve_net(nets, model_path).sha256)
        except UnknownNetError:
            return model_path

    def _locate_file(self, model_path: str, key: ConfigKey | None) -> tuple[Path, str]:
        model_path = self._resolve_name(model_path, key)
        if (missing_digest := missing_net_digest(self._folder, model_path)) is not None:
            return self._folder.net(missing_digest), missing_digest
        path = resolve_model_path(self._folder, model_path, key)
        if (sha256 := file_sha256(path)) is None:
            raise StorageError("this file does not exist", path=path)
        return path, sha256

    def _register_file(self, model_path: str, key: ConfigKey) -> AdmittedNet:
        path = resolve_model_path(self._folder, model_path, key)
        now = datetime.fromtimestamp(self._clock(), UTC)
        is_download = path.parent == self._folder.incoming_nets.resolve()
        if needs_conversion(path):
            if is_download:
                raise StorageError("nodes exchange only standard checkpoints", path=path)
            path = self._folder.net(self._convert_checkpoint(path, key))

        # A net that is already verified needs no child process.
        net = register_verified_net(self._folder.models, path, key, now, self._is_read, moves=is_download)
        if net:
            return net
        return self._read_in_subprocess(path, key)

    def _register_bundled_file(self, key: ConfigKey, name: str) -> AdmittedNet:
        path = expert_net_path(key, name)
        now = datetime.fromtimestamp(self._clock(), UTC)
        net = register_verified_net(self._folder.models, path, key, now, is_read=lambda _: True)
        if net is None:
            raise StorageError(f"{path} is damaged; reinstall RingRift")
        return net

    def _convert_checkpoint(self, path: Path, key: ConfigKey | None) -> str:
        """Register a net as a standard checkpoint, unless that was done already, and return its digest."""
        original_digest = file_sha256(path) or ""
        sha256 = self._conversions.get(original_digest)
        if sha256 is None or not self._folder.net(sha256).exists():
            sha256 = self._read_in_subprocess(path, key).sha256
            self._conversions[original_digest] = sha256
            if len(self._conversions) > CONVERSIONS_MAX:
                del self._conversions[next(iter(self._conversions))]
        return sha256

    def _read_in_subprocess(self, path: Path, key: ConfigKey | None, *flags: str) -> AdmittedNet:
        """Have a child process read a net whole and register it."""
        now = datetime.fromtimestamp(self._clock(), UTC)
        arguments = (str(self._folder.models), str(path), str(key or ""), now.isoformat(), *flags)
        try:
            child = run_child([*self._command, *arguments], READ_S, is_worker=True)
        except TimeoutError:
            raise StorageError(f"reading it took more than {READ_S:g} s; try again", path=path) from None
        except OSError as error:
            raise StorageError(f"cannot start a process to read it: {error.strerror}", path=path) from error

        if child.returncode != 0:
            lines = child.stderr.strip().splitlines() or [f"the reader process exited with code {child.returncode}"]
            raise StorageError(lines[-1].removeprefix("error: ")[:TEXT_CHARS_MAX])
        try:
            return AdmittedNet.model_validate_json(child.stdout)
        except ValidationError:
            raise StorageError("cannot be read: the reader process returned an invalid result", path=path) from None


def model_path_for_digest(sha256: str) -> str:
    """Return the `model_path` that names a net on every node."""
    return f"versions/{sha256}.pth"


def missing_net_digest(folder: NodeFolder, model_path: str) -> str | None:
    """Return the digest in a path such as `versions/DIGEST.pth`, if that net is not on this node.

    Returns None otherwise.
    """
    relative_path = model_path.removeprefix(f"{folder.models}/").removeprefix(f"{folder.models.name}/")
    match = VERSION.fullmatch(relative_path)
    return None if match is None or folder.net(match[1]).exists() else match[1]


def resolve_model_path(folder: NodeFolder, model_path: str, key: ConfigKey | None = None) -> Path:
    """Return the file that a request names as `models/x.pth`, `x.pth` or an absolute path.

    With a `key`, the request may also name one of EXPERTS. Raises InvalidArgumentError if the file is outside `models/`
    or too large, and StorageError if it does not exist.
    """
    if model_path in EXPERTS and key is not None:
        return expert_net_path(key, model_path)
    if not model_path.strip() or "\0" in model_path:
        raise InvalidArgumentError("model_path is empty; use a file in models/")

    models = folder.models.resolve()
    requested = Path(model_path)
    if not requested.is_absolute():
        requested = (folder.root if requested.parts[:1] == (folder.models.name,) else folder.models) / requested
    try:
        path = requested.resolve()
        status = stat_if_exists(path)
    except StorageError, OSError, ValueError:  # a path that is too long, a loop of links, or an invalid name
        raise InvalidArgumentError(f"{model_path[:TEXT_CHARS_MAX]!r} is not a path") from None

    if models not in path.parents:
        raise InvalidArgumentError(f"{model_path!r} is not inside {folder.models}; copy the net there")
    if status is None or not path.is_file():
        raise StorageError("this file does not exist", path=path)
    if status.st_size > SIZE_MAX:
        raise InvalidArgumentError(f"{path}: exceeds the limit of {SIZE_MAX} bytes for a net")
    return path
