"""`python -m tests.soak.ddp_faults FOLDER [SCENARIO...]`: faults in a DDP group of real jobs, without nodes.

cut: of four ranks on three machines, one loses its link silently; the other three divide the same batch.
ranks: rank 0 is killed, and the group restarts; then a helper's rank is killed, and the run continues alone.
slow: a group on a slow link is reported.
"""

import json
import os
import shutil
import subprocess
import sys
from contextlib import contextmanager
from time import monotonic

import psutil

from ringrift_core.jobs.ddp.group_messages import ENDPOINT_FILE
from ringrift_core.training.run_files.run_folder import WINDOW_FILE
from tests.soak.ddp_nodes import LIMIT_S, main
from tests.soak.servers import HOSTS, hosts
from tests.support.builders.training_shards import games, shard, spec
from tests.support.system import ddp_checks
from tests.support.system.waiting import wait_until


class DdpGroup:
    """Does the nodes' part; `a` is the host."""

    def __init__(self, folder, machines):
        self.folder, self.net, self.machines = folder, f"ddp-{os.getpid()}", machines
        self.jobs, self.specs, self.seen = {}, {}, 0

    def start(self, name, processes=1, **changes):
        home = self.folder / name
        home.mkdir(exist_ok=True)
        group = {"network": ddp_checks.TRUSTED, "folder": home, "machines": self.machines}
        changes = {"steps": 50_000, "passes": 1000, "save_every": 1, **changes}
        own = {"group": group, "rounds": home / "rounds"} if name == "a" else {"group": {**group, "helper": name}}
        self.specs[name] = spec(self.folder / "data", home / "run", **changes, **own)
        (home / "spec.json").write_text(self.specs[name].model_dump_json())
        command = [sys.executable, "-m", "ringrift_core.jobs", f"--processes={processes}", home / "spec.json"]
        with (home / "reports").open("w") as reports, (home / "errors").open("w") as errors:
            self.jobs[name] = subprocess.Popen(
                [HOSTS, "exec", name, *command], stdout=reports, stderr=errors, env=os.environ | {"HOSTS_NET": self.net}
            )

    def join(self, **processes):
        pace = self.expect("pace")
        for name, count in processes.items():
            (self.folder / name / "run").mkdir(parents=True)
            shutil.copy(next(self.specs["a"].out.rglob(WINDOW_FILE)), self.folder / name / "run")
            (self.folder / name / ENDPOINT_FILE).write_text(json.dumps(pace))
            self.start(name, count, steps=self.specs["a"].steps)
        self.expect_training(self.machines)

    def expect(self, event, **values):
        """The host's next report of this kind."""

        def find():
            for line in (self.folder / "a" / "reports").read_text().split("\n")[self.seen : -1]:
                self.seen += 1
                if (report := json.loads(line)).items() >= {"event": event, **values}.items():
                    return report
            return None

        return wait_until(find, f"{event} {values}", limit_s=LIMIT_S, poll_s=0.5, process=self.jobs["a"])

    def expect_training(self, machines):
        began = monotonic()
        self.expect("group", machines=machines)
        self.expect("saved")
        return round(monotonic() - began)

    def kill_rank(self, name):
        descendants = psutil.Process(self.jobs[name].pid).children(recursive=True)
        next(process for process in descendants if "LOCAL_RANK" in process.environ()).kill()


@contextmanager
def running_group(folder, names, kind="public"):
    (folder / "data").mkdir()
    shard(folder / "data", games(count=100))
    group = DdpGroup(folder, len(names))
    hosts(group.net, "up", *(f"{name}/{kind}" for name in names))
    try:
        for name in names:
            ddp_checks.add_untrusted_interface(group.net, name)
        yield group
        for job in group.jobs.values():
            job.terminate()
        codes = [job.wait(LIMIT_S) for job in group.jobs.values()]
        assert not any(codes), codes
        assert not ddp_checks.training_processes(folder)
    finally:
        hosts(group.net, "down")


def cut(folder):
    with running_group(folder, "abc") as group:
        group.start("a")
        group.join(b=1, c=2)
        for number, name in enumerate("abc", 11):
            assert ddp_checks.listening_addresses(group.net, name) == {f"198.51.100.{number}"}
        hosts(group.net, "cut", "b")
        recovery_s = group.expect_training(2)
        later = ddp_checks.record_steps(group.specs["a"].out, folder / "copy")
        assert len(ddp_checks.training_processes(folder / "b")) == 1, "the cut helper has ended its ranks"
    return {"recovery_s": recovery_s, **ddp_checks.compare_with_one_process(group.specs["a"], folder / "copy", later)}


def ranks(folder):
    with running_group(folder, "ab") as group:
        group.start("a")
        group.join(b=1)
        group.kill_rank("a")
        first_s = group.expect_training(2)
        group.kill_rank("b")
        second_s = group.expect_training(1)
        assert group.jobs.pop("b").wait(LIMIT_S) == 2
        return {"recovery_s": [first_s, second_s]}


def slow(folder):
    with running_group(folder, "ab", "public/10mbit") as group:
        group.start("a")
        group.join(b=1)
        return group.expect("slow_group")


if __name__ == "__main__":
    main(__doc__, cut, ranks, slow)
