"""Records a release by running its code: python -m tests.contract.record VERSION COMMIT

Writes tests/released/VERSION. An existing data.tar.xz is kept, so after a change to the scenario the diff of the
recording shows only the changed steps.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from tests.contract.observation import MISSING, compare
from tests.contract.releases import FORMAT, RELEASED, ROOT, format_json
from tests.contract.runner import Part, run_parts
from tests.contract.scenario import FRESH_PARTS
from tests.support.system.archives import unpack


def check_out(commit, source, target):
    """Unpack a commit, compile its kernels and list the names that it offers."""
    subprocess.run(["git", "archive", "--output", f"{source}.tar", commit], cwd=ROOT, check=True)
    unpack(Path(f"{source}.tar"), source)
    shutil.rmtree(source / "tests")  # the release's own would hide those of this checkout
    options = {"cwd": source, "env": os.environ | {"PYTHONPATH": f"{source}{os.pathsep}{ROOT}"}}
    subprocess.run([sys.executable, "-m", "ringrift_core.kernel_cache"], check=True, **options)
    if not (target / "offered.json").exists():
        names = subprocess.check_output([sys.executable, "-m", "tests.conformance.offered"], **options)
        (target / "offered.json").write_text(format_json(json.loads(names), 2) + "\n")


def run_to_end(source, parts):
    results = run_parts(source, source.parent, parts)
    if errors := [f"{name}: {result['error']}" for name, result in results.items() if result["error"]]:
        sys.exit("\n".join(errors))
    return results


def create_data(source, version, archive):
    def anonymize(member):
        member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
        unneeded = Path(member.name).name in {"coordination.log", "tensorboard", "state.pt"}
        return None if unneeded or member.linkname.startswith("/") else member  # such links are inputs of ended jobs

    run_to_end(source, {"history": Part("history.create", version)})
    with tarfile.open(archive, "w:xz") as pack:
        for name in ("node", "backup", "names.json"):
            path = source.parent / "history" / name
            if path.exists():  # there is no backup before 0.4.0
                pack.add(path, name, filter=anonymize)


def record_steps(source, version, archive):
    """Run the scenario twice: a fact that varies between runs would make the test flaky."""
    parts = {name: Part(f"{name}.run", version) for name in FRESH_PARTS}
    parts["stored"] = Part("stored.run", version, str(archive))
    results = run_to_end(source, parts | {f"{name}-again": part for name, part in parts.items()})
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


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("version")
    parser.add_argument("commit")
    arguments = parser.parse_args()
    target, folder = RELEASED / arguments.version, Path(tempfile.mkdtemp(prefix="record-")).resolve()
    source, archive = folder / "source", target / "data.tar.xz"
    print(f"Working in {folder}, which is kept after a failure.")
    target.mkdir(exist_ok=True)
    commit = subprocess.check_output(["git", "rev-parse", arguments.commit], cwd=ROOT, text=True).strip()
    check_out(commit, source, target)
    if not archive.exists():
        create_data(source, arguments.version, archive)
    clients = run_to_end(source, {"clients": Part("stored.capture_clients", arguments.version, str(archive))})
    (target / "clients.json").write_text(format_json(clients["clients"]["returned"], 3) + "\n")
    recording = {"format": FORMAT, "commit": commit, **record_steps(source, arguments.version, archive)}
    text = format_json(recording, 3) + "\n"
    if invalid := [line for line in text.splitlines() if MISSING in line or folder.name in line]:
        sys.exit("\n".join(["These values do not exist, or contain a path of this machine:", *invalid]))
    (target / "recording.json").write_text(text)
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
