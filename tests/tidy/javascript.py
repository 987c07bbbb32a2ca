"""Lint and type check of the JavaScript files, except those that ratchet.toml exempts.

`make check` runs `python -m tests.tidy.javascript`. Types are inferred, or declared in JSDoc comments.
"""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

from tests.tidy import ROOT

TOOLS = Path(sys.executable).parent / "typescript/node_modules/.bin"  # from tests/get_typescript.sh
LINT = "--format unix --deny correctness --deny eqeqeq --deny no-var --deny prefer-const --deny no-shadow"
TYPE_CHECK = (
    "--allowJs --checkJs --noEmit --skipLibCheck --pretty false --target es2024 --module preserve "
    "--strict --noImplicitAny false --useUnknownInCatchVariables false"
)


def has_tools() -> bool:
    return bool(shutil.which("node")) and all((TOOLS / name).exists() for name in ("oxlint", "tsc"))


def list_checked_files() -> list[str]:
    """Includes files that are not committed yet."""
    exempt = tomllib.loads((ROOT / "tests/tidy/ratchet.toml").read_text())["javascript"]["unchecked"]
    exclusions = [f":!p2p/dashboard/{name}" for name in exempt]
    command = ["git", "ls-files", "--cached", "--others", "--exclude-standard", "*.js", "*.mjs", *exclusions]
    names = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout.splitlines()
    return [name for name in names if (ROOT / name).exists()]


def run_tool(name: str, options: str, files: list[str], folder: Path) -> str:
    """The output of a tool that fails; empty if it succeeds."""
    command = [TOOLS / name, *options.split(), *files]
    result = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    if result.returncode == 0:
        return ""
    return result.stdout + result.stderr or f"{name} exited with {result.returncode}"


def find_problems(files: list[str], folder: Path = ROOT) -> list[str]:
    """Messages about these files. tsc also reports on the files that they import; those messages are dropped."""
    problems = [run_tool("oxlint", LINT, files, folder)]
    for message in re.split(r"\n(?=\S)", run_tool("tsc", TYPE_CHECK, files, folder)):
        location = re.match(r"(.+?)\(\d+,\d+\): ", message)
        if not location or location[1] in files:
            problems.append(message)
    return [problem.strip() for problem in problems if problem]


def main() -> int:
    if not has_tools():
        print("JavaScript is not checked. Install Node.js and npm, then run `make check` again.")
        return int(os.environ.get("CI") == "true")
    files = list_checked_files()
    problems = find_problems(files)
    print("\n".join(problems) or f"No problems in {len(files)} JavaScript files")
    return int(bool(problems))


if __name__ == "__main__":
    sys.exit(main())
