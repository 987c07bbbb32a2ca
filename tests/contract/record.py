"""Records this version: python -m tests.contract.record [--release]

Writes recording.json, whose diff shows what has changed for users. With --release, it first writes a node's data and
what the scenario finds in it to tests/released/VERSION.
"""

import argparse
import shutil
import sys
import tarfile
import tempfile
from pathlib import Path

from ringrift_core.config.version import VERSION
from tests.contract.observation import MISSING, compare
from tests.contract.releases import RECORDING, RELEASED, format_json, list_releases
from tests.contract.runner import Part, run_parts, stored_part
from tests.contract.scenario import FRESH_PARTS


def run_to_end(folder, parts):
    results = run_parts(folder, parts)
    if errors := [f"{name}: {result['error']}" for name, result in results.items() if result["error"]]:
        sys.exit("\n".join(errors))
    return results


def create_data(folder, archive):
    def anonymize(member):
        member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
        unneeded = Path(member.name).name in {"coordination.log", "tensorboard", "state.pt"}
        return None if unneeded or member.linkname.startswith("/") else member  # such links are inputs of ended jobs

    run_to_end(folder, {"history": Part("history.create")})
    archive.parent.mkdir()
    with tarfile.open(archive, "w:xz") as pack:
        for name in ("node", "backup", "names.json"):
            pack.add(folder / "history" / name, name, filter=anonymize)


def record_steps(folder):
    """Run the scenario twice: a fact that varies between runs would make the test flaky."""
    parts = {name: Part(f"{name}.run") for name in FRESH_PARTS} | {"stored": stored_part(list_releases()[-1])}
    results = run_to_end(folder, parts | {f"{name}-again": part for name, part in parts.items()})
    unstable = [
        f"{step}: {difference}"
        for name in parts
        for step, first in results[name]["steps"].items()
        for second in [results[f"{name}-again"]["steps"][step]]
        for difference in [*compare(first, second)] or compare(second, first)
    ]
    if unstable:
        sys.exit("\n".join(["These facts vary between runs. Wait for them, or mark them as volatile:", *unstable]))
    return {name: results[name]["steps"] for name in parts}


def select_values(steps):
    """The steps that show a value of the data, without the types of their fields."""
    return {
        step: {fact: value for fact, value in facts.items() if not fact.startswith("fields")}
        for step, facts in steps.items()
        if any(fact.startswith("value") for fact in facts)
    }


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--release", action="store_true")
    is_release = parser.parse_args().release
    folder = Path(tempfile.mkdtemp(prefix="record-")).resolve()
    print(f"Working in {folder}, which is kept after a failure.")
    if is_release:
        create_data(folder, RELEASED / VERSION / "data.tar.xz")

    recording = record_steps(folder)
    text = format_json(recording, 3) + "\n"
    if invalid := [line for line in text.splitlines() if MISSING in line or folder.name in line]:
        sys.exit("\n".join(["These values do not exist, or contain a path of this machine:", *invalid]))
    RECORDING.write_text(text)
    if is_release:
        (RELEASED / VERSION / "expected.json").write_text(format_json(select_values(recording["stored"]), 1) + "\n")
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
