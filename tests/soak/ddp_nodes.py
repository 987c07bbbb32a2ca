"""`python -m tests.soak.ddp_nodes FOLDER [SCENARIO...]`: two real nodes train one net through torch.distributed.

speed: with `micro` on one core each, then the helper's machine is lost; needs two idle cores.
host: the weights are compared with those of one process, then the machine of the run is lost.
slurm: both nodes are tasks of one Slurm allocation. In the other scenarios each has its own network namespace.
"""

import argparse
import json
import shlex
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from ringrift_core.jobs.spec import read_spec
from ringrift_core.training.run_files.run_folder import read_saved_step
from tests.e2e.training.test_moved_training import COMPUTES, journal, lose
from tests.soak.servers import servers
from tests.support.nodes.process_cluster import SETTINGS
from tests.support.system import ddp_checks
from tests.support.system.ports import free_ports
from tests.support.system.slurm import SlurmCluster
from tests.support.system.waiting import wait_until

SPEEDUP_MIN = 1.6
LIMIT_S = 600
RUN = (
    "games=[hex8_2p]", "node.cores=1", "selfplay.bootstrap_games=200", "training.trigger_threshold_games=1000000",
    "training.passes=1000", "training.threads=1", "training.bootstrap_threads=1", "training.precision=fp32",
    "training.machines=2", "jobs.lease_seconds=20", "exchange.interval_seconds=1",
)  # fmt: skip
SMALL = ("training.batch_size=33", "training.bootstrap_steps=800", "training.save_every=1")  # ranks get 17 and 16
MICRO = ("training.size=micro", "training.batch_size=256")


@contextmanager
def trusted_cluster(folder, settings, names="abc", module=None):
    """Starts `a`, which gets the run; `b` is left to the caller, and `c` only votes."""
    with servers(folder, dict.fromkeys(names, "public")) as cluster:
        if module is not None:
            cluster.module = module
            cluster.joins_hosts = True
        cluster.settings = (*cluster.settings, *RUN, f"training.trusted_network={ddp_checks.TRUSTED}", *settings)
        for name in names:
            ddp_checks.add_untrusted_interface(cluster.net, name)
            ddp_checks.restore_segmentation_offload(cluster.net, name)
        addresses, cluster.addresses = cluster.addresses, []
        cluster.start("a", "", COMPUTES, f"node.advertise={addresses[0]}")
        cluster.until(lambda statuses: statuses[0]["role"] == "leader")
        cluster.addresses = addresses[:1]
        if "c" in names:
            cluster.start("c")
        yield cluster


def await_run(folder):
    return wait_until(lambda: next(folder.glob("*/data/jobs/training-*/run"), None), "a run", limit_s=LIMIT_S)


def await_group(folder):
    """Wait until a run has resumed on two machines."""

    def log():
        return "".join(path.read_text() for path in folder.glob("*/logs/jobs/training-*"))

    wait_until(lambda: "resumed" in log().partition("machines 2")[2] or "done" in log(), log, limit_s=LIMIT_S)
    assert "done" not in log(), log()


def join_helper(cluster):
    """Start `b` once `a` has the run; returns the run's folder when both are training."""
    run = await_run(cluster.folder)
    cluster.start("b", "", COMPUTES)
    await_group(cluster.folder)
    for name in "ab":
        addresses = ddp_checks.listening_addresses(cluster.net, name, except_pid=cluster.processes[name].pid)
        assert addresses == {cluster.outside[name]}, addresses
    return run


def await_success(cluster, run, survivor):
    def job():
        return cluster.request(survivor, path=f"/jobs/{run.parent.name}")

    wait_until(lambda: job().get("status") == "succeeded", job, limit_s=LIMIT_S, poll_s=1)
    assert job()["attempts"] == 0, job()
    folders = [path for kind in ("training", "helper") for path in cluster.folder.glob(f"*/data/jobs/{kind}-*")]
    wait_until(lambda: not any(map(ddp_checks.training_processes, folders)), "the end of all ranks")


def samples_per_s(run, saves):
    """By the clock, over the next saved states."""
    ddp_checks.await_saves(run)
    first = read_saved_step(run)
    ddp_checks.await_saves(run, saves)
    last, lines = read_saved_step(run), journal(run)
    return (last - first) * read_spec(run.parent / "spec.json").batch / (lines[last]["at"] - lines[first]["at"])


def speed(folder):
    with trusted_cluster(folder, (*MICRO, "training.bootstrap_steps=360", "training.save_every=20"), "ab") as cluster:
        alone = samples_per_s(await_run(folder), 2)
        run = join_helper(cluster)
        together = samples_per_s(run, 4)
        lose(cluster, "b")
        await_success(cluster, run, "a")
    assert "is continuing without help from b" in (folder / "a/logs/coordination.log").read_text()
    result = {"alone": round(alone), "together": round(together), "speedup": round(together / alone, 2)}
    assert together >= SPEEDUP_MIN * alone, result
    return result


def host(folder):
    with trusted_cluster(folder, (*MICRO, "training.bootstrap_steps=180", "training.save_every=1")) as cluster:
        run = join_helper(cluster)
        cluster.until(lambda statuses: all(len(status["voters"]) == 3 for status in statuses))
        ddp_checks.await_saves(run, 5)
        later = ddp_checks.record_steps(run, folder / "copy")
        lose(cluster, "a")
        await_success(cluster, run, "b")
    before, after = journal(run), journal(folder / "b" / run.relative_to(folder / "a"))
    resumed_at = max(step for step in before if before[step] == after.get(step))
    weights = ddp_checks.compare_with_one_process(read_spec(run.parent / "spec.json"), folder / "copy", later)
    return {"lost_at": max(before), "resumed_at": resumed_at, **weights}


def slurm(folder):
    ports = free_ports(2)
    settings = (*SETTINGS, *RUN, *SMALL, COMPUTES, "training.trusted_network=127.0.0.0/8")
    options = [f"--set={setting}" for setting in {text.partition("=")[0]: text for text in settings}.values()]
    node = shlex.join([sys.executable, "-P", "-m", "p2p", *options])
    script = (
        f"if [ $SLURM_PROCID = 0 ]; then exec {node} --node-id a --data-dir a --port {ports[0]}; fi; "
        f"exec {node} --node-id b --data-dir b --port {ports[1]} --peers 127.0.0.1:{ports[0]}"
    )
    with SlurmCluster(folder / "slurm"):
        wrapped = shlex.join(["srun", "sh", "-c", script])
        subprocess.run(["sbatch", "--quiet", "--ntasks=2", f"--wrap={wrapped}"], cwd=folder, check=True)
        await_group(folder)
        run = await_run(folder)
        joined_at = read_saved_step(run)
        wait_until((run / "candidate.pth").exists, "the candidate", limit_s=LIMIT_S)
    assert not any("group_failed" in path.read_text() for path in folder.glob("*/logs/jobs/training-*"))
    return {"joined_at": joined_at, "steps": read_saved_step(run)}


def main(description, *scenarios):
    by_name = {scenario.__name__: scenario for scenario in scenarios}
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("scenarios", nargs="*", default=[*by_name])
    arguments = parser.parse_args()
    for name in arguments.scenarios:
        (folder := arguments.folder.resolve() / name).mkdir(parents=True)
        print(json.dumps({"scenario": name, **by_name[name](folder)}), flush=True)


if __name__ == "__main__":
    main(__doc__, speed, host, slurm)
