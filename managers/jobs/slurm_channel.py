"""The files through which a node and one attempt of a job on another machine of a Slurm cluster communicate.

They are on a shared file system such as NFS, where a client remembers for up to a minute that a name does not exist,
and may see a file's old size. So all files are created before the job is submitted, and the job's end record says how
much output there is to wait for. SQLite cannot be shared between machines: the node's machine registers a candidate.
"""

import json
import os
import re
import secrets
import shlex
import sys
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from managers.jobs.reports import REPORT_BYTES_MAX, LineSplitter, parse_report
from ringrift_core.game.config_key import ConfigKey

WATCH_S = 60  # how often the job checks the keepalive file
ORPHAN_MINUTES = 10  # the job ends if the node has not touched the keepalive file for this long
CHUNK_BYTES = 1 << 16
END_RECORD = re.compile(r" *(\d+) +(\d+) +(\d+)\n")  # exit code, bytes of output, bytes of errors
SBATCH_SCRIPT = """#!/bin/sh
[ "${{SLURM_RESTART_COUNT:-0}}" = 0 ] || exit 1
cd {folder} || exit 1
{exports}
{command} >> {output} 2>> {errors} &
job=$!
while sleep {watch_s} && kill -0 $job; do
    [ -n "$(find {alive} -mmin -{left_minutes})" ] || kill -TERM $job
done > /dev/null 2>&1 &
watch=$!
trap 'kill -TERM $job' TERM
while wait $job; code=$?; kill -0 $job 2> /dev/null; do :; done
kill $watch 2> /dev/null
echo $code $(wc -c < {output}) $(wc -c < {errors}) > {end}
exit $code
"""


class SlurmSharedFiles:
    """The files of one attempt, in the folder of the job's spec."""

    def __init__(self, spec: Path, environment: Mapping[str, str]) -> None:
        """Create the files. The job gets the variables in `environment`."""
        attempt = secrets.token_hex(4)  # a machine that was lost may still write the files of the last one
        names = ("output", "errors", "end", "alive", "json", "sh")
        self._paths = {name: spec.with_name(f"slurm-{attempt}.{name}") for name in names}
        self._read = {"output": 0, "errors": 0}
        self._lines = LineSplitter(REPORT_BYTES_MAX)
        self._spec = json.loads(spec.read_bytes())
        self._candidate: Path | None = None
        self.script = self._paths["sh"]
        self.errors = self._paths["errors"]

        for path in self._paths.values():
            path.touch()
        remote_spec = {name: value for name, value in self._spec.items() if name != "registry"}
        self._paths["json"].write_text(json.dumps(remote_spec), encoding="utf-8")

        script = SBATCH_SCRIPT.format(
            folder=shlex.quote(str(spec.parent)),
            exports="\n".join(f"export {name}={shlex.quote(value)}" for name, value in environment.items()),
            watch_s=WATCH_S,
            left_minutes=ORPHAN_MINUTES,
            command=shlex.join([sys.executable, "-P", "-m", "ringrift_core.jobs", str(self._paths["json"])]),
            **{name: shlex.quote(str(path)) for name, path in self._paths.items()},
        )
        self.script.write_text(script, encoding="utf-8")

    def touch_keepalive(self) -> None:
        """Show the job that its node is still running."""
        self._paths["alive"].touch()

    def forward_output(self) -> int | None:
        """Copy the job's new output to this process's output.

        Returns the job's exit code once all its output and its candidate are visible here, and None until then.
        """
        end = END_RECORD.fullmatch(self._paths["end"].read_text(encoding="ascii", errors="replace"))
        for name, write in (("output", self._forward_whole_lines), ("errors", partial(os.write, 2))):
            with self._paths[name].open("rb") as file:
                file.seek(self._read[name])
                while content := file.read(CHUNK_BYTES):
                    self._read[name] += len(content)
                    write(content)

        if end is None:
            return None
        exit_code, output_bytes, error_bytes = map(int, end.groups())
        if self._read["output"] < output_bytes or self._read["errors"] < error_bytes:
            return None
        return exit_code if self._candidate is None or self._candidate.exists() else None

    def register_candidate(self) -> None:
        """Add the reported candidate, if any, to the registry in the spec. Raises RingriftError if that fails."""
        if self._candidate is None:
            return
        from ringrift_core.registry import ModelRegistry  # noqa: PLC0415 - only training runs need it

        registry = ModelRegistry(self._spec["registry"])
        now = datetime.now(UTC)
        key = self._spec["game"]
        if registry.register_read(self._candidate, now, ConfigKey.parse(key), lambda _digest: True) is None:
            registry.register(self._candidate, now)

    def remove_all(self) -> None:
        """Remove the files."""
        for path in self._paths.values():
            path.unlink(missing_ok=True)

    def _forward_whole_lines(self, output: bytes) -> None:
        """Pass on whole lines only, because this process writes its own reports between them."""
        for line in self._lines.feed(output):
            os.write(1, line.text + b"\n")
            report = parse_report(line)
            if report is not None and report["event"] == "done" and self._spec.get("registry"):
                self._candidate = Path(str(report["candidate"]))
