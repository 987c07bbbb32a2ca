"""A release: this source as an archive, and the steps that upgrade a machine to it."""

import hashlib
import logging
import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from p2p.rental.source_package import build_archive
from p2p.rollout.ssh import run_as_root
from ringrift_core.config.readers.hosts_file import SshHost

PARTS = (
    "LICENSE", "README.md", "config", "constraints.txt", "deploy", "managers", "p2p", "pyproject.toml", "ringrift",
    "ringrift_core",
)  # fmt: skip
RELEASES = "/opt/ringrift-releases"
OWN = "distributed_hosts.yaml"  # the operator's own file, which is left out of the release
INSTALL_S = 3600  # PyTorch is large
START_S = 300
UNPACK = """
set -e
mkdir -p {folder}/source.new
tar -xz -C {folder}/source.new
rm -rf {folder}/source
mv {folder}/source.new {folder}/source
"""

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ReleaseArchive:
    """A version of RingRift that can be installed on a machine alongside the running one."""

    archive: bytes
    programs: str | None = None  # a folder on the machines that has this version already

    @staticmethod
    def from_checkout(checkout: Path, programs: str | None = None) -> "ReleaseArchive":
        """Pack a checkout into a release. Equal sources give identical archives."""
        paths = (path for part in PARTS for path in sorted([checkout / part, *(checkout / part).rglob("*")]))
        files = (path for path in paths if path.is_file() and not {OWN, ".env", "__pycache__"} & {*path.parts})
        return ReleaseArchive(build_archive({str(path.relative_to(checkout)): path for path in files}), programs)

    @property
    def id(self) -> str:
        """A short digest that identifies the release on the machines."""
        return hashlib.sha256(self.archive + (self.programs or "").encode()).hexdigest()[:12]


@dataclass(frozen=True, slots=True)
class SshRolloutTarget:
    """A machine on which a release is installed and started."""

    host: SshHost
    release: ReleaseArchive
    secrets: Mapping[str, str]  # the tokens of the cluster, by variable

    @property
    def name(self) -> str:
        """The name of its node."""
        return self.host.name

    async def install(self) -> bool:
        """Install the release without touching the running node. Return True if the machine has no node yet."""
        folder = f"{RELEASES}/{self.release.id}"
        if await run_as_root(self.host, f"[ -d {folder}/source ] && echo there || :") != "there":
            await run_as_root(self.host, UNPACK.format(folder=folder), self.release.archive)
        output = await self._run_release_script("install", limit_s=INSTALL_S)
        return "no node yet" in output

    async def end_rental(self) -> None:
        """End the rental of a node that runs another release, and wait until its machines are gone."""
        await self._run_release_script("end-rental", limit_s=START_S)

    async def stop_other_release(self) -> None:
        """Stop the node, unless it already runs this release."""
        await self._run_release_script("stop", limit_s=START_S)

    async def start_release(self, coordinator: str) -> None:
        """Start the release. A new node joins the cluster at `coordinator`, or founds one if that is empty."""
        await self._run_release_script("start", self.name, coordinator, limit_s=START_S)

    async def wait_until_healthy(self) -> None:
        """Wait for the node, which needs a majority of the voters."""
        await self._run_release_script("wait", limit_s=START_S)

    async def _run_release_script(self, *args: str, limit_s: int = 60) -> str:
        variables = {**self.secrets, "RINGRIFT_PROGRAMS": self.release.programs or f"{RELEASES}/{self.release.id}"}
        lines = [f"export {name}={shlex.quote(value)}" for name, value in variables.items()]
        script = shlex.join(["sh", f"{RELEASES}/{self.release.id}/source/deploy/release.sh", *args])
        output = await run_as_root(self.host, "sh -s", "\n".join([*lines, script, ""]).encode(), limit_s)
        for line in output.splitlines():
            if line.startswith("warning: "):  # such as about an unusable GPU
                logger.warning("%s: %s", self.name, line)
        return output
