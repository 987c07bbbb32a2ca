"""Records the commit in wheels and source distributions; everything else is in pyproject.toml."""

from pathlib import Path
from runpy import run_path

from setuptools import setup
from setuptools.command.build_py import build_py
from setuptools.command.sdist import sdist

ROOT = Path(__file__).resolve().parent


def write_commit(tree: str) -> None:
    """Fill in the commit file in a copy of the source."""
    version = run_path(str(ROOT / "ringrift_core" / "config" / "version.py"))
    path = Path(tree, version["COMMIT_FILE"])
    path.unlink()  # it may be a hard link to the checkout's file
    path.write_text(version["read_commit"](ROOT), encoding="ascii")


class BuildWithCommit(build_py):
    """Builds the packages of a wheel."""

    def run(self) -> None:
        """An editable installation has no copy, and gets its commit from git."""
        super().run()
        if not self.editable_mode:
            write_commit(self.build_lib)


class SdistWithCommit(sdist):
    """Builds a source distribution."""

    def make_release_tree(self, base_dir: str, files: list[str]) -> None:
        """Copy the source and record its commit."""
        super().make_release_tree(base_dir, files)
        write_commit(base_dir)


setup(cmdclass={"build_py": BuildWithCommit, "sdist": SdistWithCommit})
